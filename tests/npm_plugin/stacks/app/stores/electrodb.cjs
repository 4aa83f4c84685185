const { DynamoDBClient } = require("@aws-sdk/client-dynamodb");
const { Entity } = require("electrodb");

const schema = {
  model: { entity: "thing", version: "1", service: "shop" },
  attributes: { id: { type: "string" }, n: { type: "number" } },
  indexes: { byId: { pk: { field: "id", composite: ["id"] } } },
};
const Thing = new Entity(schema, { client: new DynamoDBClient({}), table: "Shop" });

exports.get = async (id) => (await Thing.get({ id }).go({ consistent: true })).data;
exports.put = (item) => Thing.put(item).go();
exports.add = (id, n) => Thing.update({ id }).add({ n }).go();
exports.replace = (item, old) => {
  const put = Thing.put(item).where(({ n }, { eq }) => eq(n, old));
  return put.go();
};
exports.page = async (start) => {
  const { data, cursor } = await Thing.scan.go({ cursor: start, consistent: true });
  return { items: data, next: cursor };
};
