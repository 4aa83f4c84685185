const { DocumentClient } = require("aws-sdk/clients/dynamodb");

const db = new DocumentClient({ endpoint: process.env.AWS_ENDPOINT_URL, params: { TableName: "Shop" } });

exports.get = async (id) => (await db.get({ Key: { id }, ConsistentRead: true }).promise()).Item;
exports.put = (Item) => db.put({ Item }).promise();
exports.add = (id, amount) =>
  db.update({ Key: { id }, UpdateExpression: "ADD n :n", ExpressionAttributeValues: { ":n": amount } }).promise();
exports.replace = (Item, old) =>
  db.put({ Item, ConditionExpression: "n = :n", ExpressionAttributeValues: { ":n": old } }).promise();
exports.page = (ExclusiveStartKey) =>
  new Promise((resolve, reject) => {
    db.scan({ ExclusiveStartKey, ConsistentRead: true }, (error, page) =>
      error ? reject(error) : resolve({ items: page.Items, next: page.LastEvaluatedKey }),
    );
  });
