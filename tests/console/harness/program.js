const { spawn } = require("node:child_process");
const { once } = require("node:events");
const { text } = require("node:stream/consumers");

/** The process of a client. */
class Program {
  #child;
  #result;

  /**
   * @param {string[]} command
   * @param {NodeJS.ProcessEnv} env
   * @param {string} cwd
   */
  constructor([file, ...args], env, cwd) {
    const child = spawn(file, args, { env: { ...process.env, QUORATE_PROFILE: "", ...env }, cwd });
    // The exit code reports a program that has ended before its input.
    child.stdin.on("error", () => {});
    this.#child = child;
    this.#result = Promise.all([once(child, "close"), text(child.stdout), text(child.stderr)]);
  }

  /**
   * Ends the input and returns the output. Throws if the program fails.
   * @param {string | Buffer} [input]
   */
  async finish(input) {
    this.#child.stdin.end(input);
    const [[code], stdout, stderr] = await this.#result;
    if (code !== 0) throw new Error(`${this.#child.spawnargs.join(" ")} exited with ${code}:\n${stdout}${stderr}`);
    return stdout;
  }

  /**
   * Writes to the input at an interval, until the program ends.
   * @param {number} intervalMs
   * @param {() => string} next
   */
  feed(intervalMs, next) {
    const { stdin } = this.#child;
    const timer = setInterval(() => stdin.writableNeedDrain || stdin.write(next()), intervalMs);
    this.#child.on("close", () => clearInterval(timer));
    return this;
  }

  /** @param {NodeJS.Signals} signal */
  async stop(signal = "SIGTERM") {
    this.#child.kill(signal);
    await this.#result;
  }
}

module.exports = { Program };
