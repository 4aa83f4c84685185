module.exports = () => require("./shop.cjs").send("/global-setup");
