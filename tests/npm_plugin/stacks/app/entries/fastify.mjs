import fastify from "fastify";

export const appOf = (shop) =>
  fastify()
    .get("/list", () => shop.list())
    .post("/:action/:id", ({ params, body }) => shop[params.action](params.id, body));
