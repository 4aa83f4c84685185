// Sends requests in several styles to a server of its own, and prints the calling line of each. Run by
// test_client_javascript_callers.py. Each request's table is named after the line that sends it.

import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { DynamoDB, GetItemCommand, paginateScan } from "@aws-sdk/client-dynamodb";
import { DynamoDBDocumentClient, GetCommand } from "@aws-sdk/lib-dynamodb";

const server = createServer(async (request, response) => {
  const { TableName, ExclusiveStartKey } = await json(request);
  console.log(`${TableName} ${decodeURIComponent(request.headers["x-trizone-caller"])}`);
  response.end(JSON.stringify(ExclusiveStartKey ? {} : { LastEvaluatedKey: { id: { S: "a" } } }));
});
await once(server.listen(0, "127.0.0.1"), "listening");
const settings = { region: "us-east-1", credentials: { accessKeyId: "key", secretAccessKey: "secret" } };
const client = new DynamoDB({ endpoint: `http://127.0.0.1:${server.address().port}`, ...settings });

const notAwaited = () => DynamoDBDocumentClient.from(client).send(new GetCommand({ TableName: "19", Key: {} }));

class Cards {
  async zählen() {
    for await (const _ of paginateScan({ client }, { TableName: "23" }));
  }
}

await notAwaited();
await new Cards().zählen();
await new Promise((done) => client.send(new GetItemCommand({ TableName: "29", Key: {} }), done));
Error.prepareStackTrace = (_, sites) => sites;
await client.getItem({ TableName: "31", Key: {} });
console.log(Array.isArray(new Error().stack), Error.stackTraceLimit);
server.close();
