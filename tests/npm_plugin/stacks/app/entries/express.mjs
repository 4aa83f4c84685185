import express from "express";

export function appOf(shop) {
  const app = express().use(express.json());
  app.get("/list", async (_, response) => response.json(await shop.list()));
  app.post("/:action/:id", async ({ params, body }, response) =>
    response.json(await shop[params.action](params.id, body)),
  );
  return app;
}
