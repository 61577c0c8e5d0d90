const { readFileSync } = require("node:fs");
const { join } = require("node:path");
const { Control } = require("./control");
const { Program } = require("./program");

const ROOT = join(__dirname, "../../..");
const GO_CLIENT = join(ROOT, ".deps/bin/quorate-go-client");
const TRANSACT = [join(ROOT, ".deps/python/bin/python"), join(ROOT, "tests/clients/python/transact.py")];
const TRAFFIC_INTERVAL_MS = 100;

/**
 * @typedef {{ password: string, java: string, librdkafka: string }} User The files are client configs.
 * @typedef {{ secured: boolean, bootstrap: string, directory: string,
 *   urls: Record<number, string>, users: Record<string, User> }} Description
 * @typedef {{ input?: string | Buffer, user?: string }} RunOptions
 * @typedef {{ key?: string | null, value: string | null, headers?: [string, string | null][],
 *   timestamp?: number }} NewRecord
 */

/** Three nodes and their clients. On a secured cluster, the clients log in as `admin` by default. */
class Cluster {
  #control;
  #description;
  /** @type {Program[]} */
  #programs = [];

  /**
   * @param {boolean} secured
   * @param {string} properties Lines of `server.properties`, in which `{id}` is the node's id.
   */
  static async create(secured, properties) {
    const control = new Control();
    return new Cluster(control, await control.call({ secured, properties }));
  }

  /**
   * @param {Control} control
   * @param {Description} description
   */
  constructor(control, description) {
    this.#control = control;
    this.#description = description;
    this.secured = description.secured;
    this.bootstrap = description.bootstrap;
    this.directory = description.directory;
    this.ids = Object.keys(description.urls).map(Number);
  }

  /** @param {number} id */
  url(id) {
    return this.#description.urls[id];
  }

  /** @param {string} user */
  password(user) {
    return this.#description.users[user].password;
  }

  /**
   * Sends the login form of a secured cluster, without a navigation of the page.
   * @param {import("@playwright/test").Page} page
   * @param {{ user?: string, password?: string, node?: number }} options
   */
  async logIn(page, { user = "admin", password = this.password(user), node = 1 } = {}) {
    if (!this.secured) return;
    const origin = this.url(node);
    const request = { form: { user, password }, headers: { origin }, maxRedirects: 0 };
    const response = await page.request.post(`${origin}/login`, request);
    if (response.status() !== 303) throw new Error(`the login of ${user} has failed: ${await response.text()}`);
  }

  /** @param {number} id */
  kill(id) {
    return this.#control.call({ kill: id });
  }

  /**
   * Waits for a controlled shutdown.
   * @param {number} id
   */
  stop(id) {
    return this.#control.call({ stop: id });
  }

  /**
   * Starts those of the nodes that are not running, and waits until they are ready.
   * @param {number[]} ids
   */
  start(...ids) {
    return this.#control.call({ start: ids });
  }

  /** @param {number} id */
  pause(id) {
    return this.#control.call({ pause: id });
  }

  /** @param {number} id */
  resume(id) {
    return this.#control.call({ resume: id });
  }

  /** @returns {Promise<number>} */
  controller() {
    return this.#control.call("controller");
  }

  /**
   * @param {string[]} args
   * @param {RunOptions} options
   */
  quorate(args, { input, user } = {}) {
    return this.spawn(["quorate", ...args], { user }).finish(input);
  }

  /**
   * Runs a command that a page shows.
   * @param {string} line
   * @param {RunOptions} options
   */
  shell(line, { input, user } = {}) {
    return this.spawn(["bash", "-ec", line], { user }).finish(input);
  }

  /**
   * @param {string[]} args
   * @param {RunOptions} options
   */
  kcat(args, { input, user } = {}) {
    return this.spawn(["kcat", "-b", this.bootstrap, ...args], { user }).finish(input);
  }

  /**
   * @param {string} name
   * @param {{ partitions?: number, replicas?: number, configs?: Record<string, string | number> }} options
   */
  createTopic(name, { partitions = 1, replicas = 3, configs = {} } = {}) {
    const size = [`--partitions=${partitions}`, `--replication-factor=${replicas}`];
    const flags = Object.entries(configs).map(([key, value]) => `--config=${key}=${value}`);
    return this.quorate(["topic", "create", ...size, ...flags, "--", name]);
  }

  /**
   * @param {string} topic
   * @param {(string | NewRecord)[]} records A string is a value.
   */
  produce(topic, records, { partition = 0, codec = "none" } = {}) {
    const lines = records
      .map((record) => (typeof record === "string" ? { value: record } : record))
      .map((record) => JSON.stringify({ timestamp: Date.now(), ...record }));
    return this.spawn([GO_CLIENT, "produce", this.bootstrap, topic, `${partition}`, codec]).finish(lines.join("\n"));
  }

  /**
   * Runs transactions on partition 0, and leaves the last one open unless a step ends it.
   * @param {string} id
   * @param {string} topic
   * @param {string[]} steps Each is `commit`, `abort`, `VALUE` or `KEY=VALUE`.
   */
  transact(id, topic, steps) {
    const configs = readFileSync(this.#description.users.admin.librdkafka);
    return this.spawn([...TRANSACT, this.bootstrap, id, topic, ...steps]).finish(configs);
  }

  /**
   * Starts a member of a group, which consumes and commits.
   * @param {string} topic
   * @param {string} group
   */
  member(topic, group, { clientId = "member", protocol = "classic" } = {}) {
    const env = { GROUP_PROTOCOLS: protocol };
    return this.spawn([GO_CLIENT, "member", this.bootstrap, topic, group, clientId], { env });
  }

  /**
   * Starts a producer of numbered values.
   * @param {string} topic
   */
  traffic(topic, { perSecond = 100 } = {}) {
    const length = Math.ceil((perSecond * TRAFFIC_INTERVAL_MS) / 1000);
    let number = 0;
    const lines = () => Array.from({ length }, () => `record ${number++}\n`).join("");
    return this.spawn(["quorate", "produce", topic, "--timeout=180"]).feed((1000 * length) / perSecond, lines);
  }

  /**
   * Starts a client, which ends with the flow at the latest.
   * @param {string[]} command
   * @param {{ user?: string, env?: NodeJS.ProcessEnv }} options
   */
  spawn(command, { user = "admin", env } = {}) {
    const { java, librdkafka } = this.#description.users[user];
    const settings = {
      PATH: `${this.directory}:${process.env.PATH}`,
      QUORATE_COMMAND_CONFIG: java,
      KCAT_CONFIG: librdkafka,
      CLIENT_CONFIG: this.secured ? librdkafka : undefined,
    };
    const program = new Program(command, { ...settings, ...env }, this.directory);
    this.#programs.push(program);
    return program;
  }

  async killClients() {
    await Promise.all(this.#programs.splice(0).map((program) => program.stop("SIGKILL")));
  }

  /** The logs of all nodes. */
  logs() {
    return this.ids.map((id) => readFileSync(join(this.directory, `node-${id}/quorate.log`), "utf8")).join("\n");
  }

  /** Kills the nodes and removes their files. */
  close() {
    this.#control.close();
  }
}

module.exports = { Cluster };
