// STORE, ENTRY and SHOP select the client, the way into the application, and its version.
const { STORE, ENTRY, SHOP } = process.env;
let store, send;

const overHttp = (request) => async (action, id, body) => {
  const response = await (id ? request.post(`/${action}/${id}?from=test`).send(body) : request.get(`/${action}`));
  expect(response.status).toBe(200);
  return response.body;
};

const ENTRIES = {
  direct:
    async (shop) =>
    (action, ...args) =>
      shop[action](...args),
  async fields(shop) {
    return ENTRIES.direct(new (await import("./entries/fields.mjs")).Shop(shop));
  },
  async express(shop) {
    const [{ appOf }, supertest] = [await import("./entries/express.mjs"), await import("supertest")];
    return overHttp(supertest.default(appOf(shop)));
  },
  async fastify(shop) {
    const app = (await import("./entries/fastify.mjs")).appOf(shop);
    return async (action, id, body) => {
      const response = await app.inject(id ? { method: "POST", url: `/${action}/${id}`, body } : `/${action}`);
      expect(response.statusCode).toBe(200);
      return response.json();
    };
  },
  async nest(shop) {
    const [{ ShopController }, { Test }] = [await import("./entries/nest.mjs"), await import("@nestjs/testing")];
    const parts = { controllers: [ShopController], providers: [{ provide: "shop", useValue: shop }] };
    const app = await (await Test.createTestingModule(parts).compile()).createNestApplication({ logger: false }).init();
    return overHttp((await import("supertest")).default(app.getHttpServer()));
  },
};

beforeAll(async () => {
  store = (await import(`./stores/${STORE}.cjs`)).default;
  send = await ENTRIES[ENTRY]((await import(`./${SHOP}.mjs`)).shopOf(store));
}, 60_000);

beforeEach(async () => {
  await store.put({ id: "a", n: 0 });
  await store.put({ id: "b", n: 0 });
});

test("like", async () => expect(await send("like", "a")).toEqual({ likes: 1 }));
test("pay", async () => expect(await send("pay", "a", { payment: "p", amount: 5 })).toEqual({}));
test("list", async () => expect(await send("list")).toEqual({ ids: ["a", "b"] }));
test("ship", async () => expect(await send("ship", "a")).toEqual({}));
