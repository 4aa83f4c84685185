const { DynamoDB } = require("@aws-sdk/client-dynamodb");
const { DynamoDBDocument } = require("@aws-sdk/lib-dynamodb");

const db = DynamoDBDocument.from(new DynamoDB({}));
const TableName = "Shop";

exports.get = async (id) => (await db.get({ TableName, Key: { id }, ConsistentRead: true })).Item;
exports.put = (Item) => db.put({ TableName, Item });
exports.add = (id, amount) =>
  db.update({ TableName, Key: { id }, UpdateExpression: "ADD n :n", ExpressionAttributeValues: { ":n": amount } });
exports.replace = (Item, old) =>
  db.put({ TableName, Item, ConditionExpression: "n = :n", ExpressionAttributeValues: { ":n": old } });
exports.page = async (ExclusiveStartKey) => {
  const page = await db.scan({ TableName, ExclusiveStartKey, ConsistentRead: true });
  return { items: page.Items, next: page.LastEvaluatedKey };
};
