// DynamoDB Local accepts a throughput for an on-demand table.
const ProvisionedThroughput = { ReadCapacityUnits: 1, WriteCapacityUnits: 1 };

module.exports = async () => ({
  port: Number(process.env.PORT),
  tables: [{ ...require("./seed/tables.json"), ProvisionedThroughput }],
});
