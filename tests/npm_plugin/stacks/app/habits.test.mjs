import { once } from "node:events";
import supertest from "supertest";
import { cluster } from "trizone-test";
import app from "./habits.cjs";
import store from "./stores/v3.cjs";

const amountOf = async (id) => (await store.get(id))?.n;

describe("old data", () => {
  beforeEach(() => app.add("a", 1));

  test("a write is not awaited", () => app.forget("b"));

  test("a write ends in time, but is not awaited", () => app.forgetAndPoll());

  test("a stale read does not miss what a hook has stored", async () => {
    await cluster.settle();
    await app.copy("a", "b");
    expect(await amountOf("b")).toBe(1);
  });

  test("a page token is passed on", async () => {
    await app.add("b", 1);
    expect((await app.pageWithCursor()).items).toHaveLength(2);
  });

  test("a page token is in a compressed body", async () => {
    await app.add("b", 1);
    expect((await supertest(app.pageServer()).get("/page")).body.Items).toHaveLength(2);
  });

  test("a put undoes the change that an earlier call has made", async () => {
    await app.close("a");
    await app.rename("a", "Ada");
  });

  test("an error is swallowed", () => app.swallow("b"));

  test("an error is handed to a mock", () => app.handOver("a", globalThis.vi ? vi.fn() : jest.fn()));

  test("a response is cloned", async () => expect(await app.clone()).toBe(1));

  test("a response is serialized", async () => expect(await app.freeze()).toBeGreaterThan(0));

  test("a request has a long body in chunks", async () => {
    const server = app.serverOf(false).listen(0, "127.0.0.1");
    await once(server, "listening");
    const body = new Blob([JSON.stringify({ id: "a", padding: "x".repeat(300_000) })]).stream();
    await fetch(`http://127.0.0.1:${server.address().port}/like`, { method: "PUT", body, duplex: "half" });
    server.close();
    expect(await amountOf("a")).toBe(2);
  });

  test("middleware guards a request", () => supertest(app.serverOf(true)).post("/once").send({ id: "a" }).expect(200));
});

test("unprocessed items are logged", () => app.logRest(["a", "b"]));

test("unprocessed items are returned", () => app.returnRest(["a", "b"]));
