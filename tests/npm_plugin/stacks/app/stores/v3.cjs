const { DynamoDB } = require("@aws-sdk/client-dynamodb");

const db = new DynamoDB({});
const TableName = "Shop";
const typed = (value) => (typeof value === "number" ? { N: `${value}` } : { S: value });
const convert = (change) => (item) => item && Object.fromEntries(Object.entries(item).map(([k, v]) => [k, change(v)]));
const [marshall, unmarshall] = [convert(typed), convert(({ N, S }) => S ?? Number(N))];

exports.get = async (id) => {
  const { Item } = await db.getItem({ TableName, Key: marshall({ id }), ConsistentRead: true });
  return unmarshall(Item);
};
exports.put = (item) => db.putItem({ TableName, Item: marshall(item) });
exports.add = (id, amount) => {
  const change = { UpdateExpression: "ADD n :n", ExpressionAttributeValues: marshall({ ":n": amount }) };
  return db.updateItem({ TableName, Key: marshall({ id }), ...change });
};
exports.replace = (item, old) => {
  const condition = { ConditionExpression: "n = :n", ExpressionAttributeValues: marshall({ ":n": old }) };
  return db.putItem({ TableName, Item: marshall(item), ...condition });
};
exports.page = async (ExclusiveStartKey) => {
  const page = await db.scan({ TableName, ExclusiveStartKey, ConsistentRead: true });
  return { items: page.Items.map(unmarshall), next: page.LastEvaluatedKey };
};
