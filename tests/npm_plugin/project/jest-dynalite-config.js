const data = [{ id: "seeded", bytes: Buffer.from("ab"), tags: new Set(["a"]), list: [{ S: "plain" }], no: undefined }];

module.exports = {
  basePort: process.env.PORT - 1,
  tables: async () => [{ ...require("./seed/tables.json"), GlobalSecondaryIndexes: null, data }],
};
