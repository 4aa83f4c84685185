// Frees the port, or deletes the tables from another server. The cluster ends with jest's process, so that watch
// mode can reuse it.

module.exports = async () => Reflect.get(process, Symbol.for("trizone-test/preset"))?.();
