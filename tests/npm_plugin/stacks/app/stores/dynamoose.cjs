const dynamoose = require("dynamoose");

const Thing = dynamoose.model("Shop", { id: String, n: Number }, { create: false, waitForActive: false });

exports.get = (id) => Thing.get(id, { consistent: true });
exports.put = (item) => Thing.create(item, { overwrite: true });
exports.add = (id, n) => Thing.update({ id }, { $ADD: { n } });
exports.replace = (item, old) =>
  Thing.create(item, { overwrite: true, condition: new dynamoose.Condition("n").eq(old) });
exports.page = async (start) => {
  const scan = Thing.scan().consistent();
  const items = await (start ? scan.startAt(start) : scan).exec();
  return { items: [...items], next: items.lastKey };
};
