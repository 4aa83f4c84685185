// A connection to `trizone explore`. local/explore/workers.py describes the messages.

const net = require("node:net");
const { createInterface } = require("node:readline");

const NEVER = new Promise(() => {});
// A dead call that keeps catching the error of its requests is left waiting after this many.
const REFUSALS_MAX = 100;

// Each message gets one response. Once the other side has closed the connection, `ask` fails.
class Channel {
  #waiting = [];
  #refusals = 0;
  #socket;

  constructor({ port, secret }, onClose = () => {}) {
    this.#socket = net.connect({ host: "127.0.0.1", port, noDelay: true }).on("error", () => {});
    this.#socket.on("close", () => {
      onClose();
      for (const resolve of this.#waiting.splice(0)) resolve();
    });
    createInterface(this.#socket)
      .on("line", (line) => this.#waiting.shift()(JSON.parse(line)))
      .on("error", () => {});
    this.#socket.write(`${secret}\n`);
  }

  async ask(message) {
    this.#socket.write(`${JSON.stringify(message)}\n`);
    const response = this.#socket.destroyed ? undefined : await new Promise((resolve) => this.#waiting.push(resolve));
    if (response) return response;
    if (++this.#refusals > REFUSALS_MAX) await NEVER;
    throw new Error("trizone explore has stopped this call, as if its process had died");
  }

  close() {
    this.#socket.destroy();
  }
}

module.exports = { Channel, NEVER };
