// The connection to tests/tests/clusters/console.rs, which owns the processes of one cluster until it closes.
const { connect } = require("node:net");
const { createInterface } = require("node:readline");

class Control {
  #socket;
  #responses;

  constructor() {
    const path = process.env.CONSOLE_CONTROL;
    if (!path) throw new Error("the flows need their clusters: run `make console-test`");
    this.#socket = connect(path);
    this.#responses = createInterface({ input: this.#socket })[Symbol.asyncIterator]();
  }

  /**
   * @param {object | string} request
   * @returns {Promise<any>}
   */
  async call(request) {
    const line = JSON.stringify(request);
    this.#socket.write(`${line}\n`);
    const { done, value } = await this.#responses.next();
    if (done) throw new Error(`${line} has failed: see the panic of the test program`);
    return JSON.parse(value);
  }

  close() {
    this.#socket.destroy();
  }
}

module.exports = { Control };
