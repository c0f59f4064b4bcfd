// Polls the serving member for the data of the open view, and keeps the last good response of each route.

import { SLOW_TIMEOUT_SECONDS, getJSON } from "./api.js";

const TICK_MS = 200;

export class Monitor {
  /** Each has the last `data`, the time `at` which it came, and the `error` of the latest request. */
  cluster = {};
  findings = {};
  traffic = {};
  keyspaces = {};
  shards = {};
  capacity = {};
  backups = {};
  /** The open view, the keyspace that it shows if it is only one, and the page of its list. */
  place = {};
  #isStopped = false;
  #changed;

  /** `changed(monitor)` is called after each request. */
  constructor(changed) {
    this.#changed = changed;
    const on = (...views) => views.includes(this.place.view);
    // A denied request would be audited each time.
    const may = (route) => this.cluster.data?.may[route];
    this.#poll(this.cluster, 2000, () => "cluster");
    this.#poll(this.findings, 5000, () => on("cluster") && "findings", SLOW_TIMEOUT_SECONDS);
    this.#poll(this.traffic, 5000, () => on("cluster") && "traffic");
    this.#poll(this.keyspaces, 5000, () => on("keyspaces", "keyspace") && "keyspaces");
    this.#poll(this.shards, 5000, () => may("shards") && this.hasQuorum && this.#showsKeyRanges && `shards/${this.place.keyspace}`);
    this.#poll(this.capacity, 10_000, () => on("keyspaces", "keyspace", "capacity") && may("capacity") && "capacity");
    this.#poll(this.backups, 3000, () => on("backups") && may("backups") && this.hasQuorum && "backups");
  }

  stop() {
    this.#isStopped = true;
  }

  get voters() {
    return this.cluster.data?.members.filter((member) => !member.isLearner) ?? [];
  }

  get hasQuorum() {
    return 2 * this.voters.filter((member) => member.isReachable).length > this.voters.length;
  }

  /** The keyspace that the view shows, if it exists. */
  get keyspace() {
    return this.keyspaces.data?.keyspaces.find((keyspace) => keyspace.name === this.place.keyspace);
  }

  /** The partitions of a FHIR base are chosen by a hash, and have no ranges. */
  get #showsKeyRanges() {
    const { keyspace } = this;
    return keyspace?.shards && !keyspace.deleting && !keyspace.name.startsWith("fhir-");
  }

  /** `wanted()` gives the route, or nothing while its data is not needed. A source records its `route`. */
  async #poll(source, interval, wanted, seconds) {
    let due = 0;
    while (!this.#isStopped) {
      const route = wanted();
      if (route && route !== source.route) {
        Object.assign(source, { route, data: undefined, error: null });
        due = 0;
      }
      if (route && performance.now() >= due) {
        try {
          Object.assign(source, { data: await getJSON(route, seconds), at: Date.now(), error: null });
        } catch (error) {
          source.error = error;
        }
        if (!this.#isStopped) this.#changed(this);
        // After a 429, the routes must not keep colliding.
        due = performance.now() + interval * (source.error?.status === 429 ? 0.5 + Math.random() : 1);
      }
      await new Promise((resolve) => setTimeout(resolve, TICK_MS));
    }
  }
}
