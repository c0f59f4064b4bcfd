// Polls the serving member, and keeps the last good response of each route.

import { getJSON, getText } from "./api.js";
import { Traffic } from "./traffic.js";

const INTERVAL_MS = 2000;
const BACKUP_INTERVAL_MS = 5000;

export class Monitor {
  /** Each has the last `data`, the time `at` which it came, and the `error` of the latest request. */
  cluster = {};
  backups = {};
  metrics = {};
  traffic = new Traffic();
  #isStopped = false;
  #changed;

  /** `changed(monitor)` is called after each request. */
  constructor(changed) {
    this.#changed = changed;
    this.#poll(this.cluster, INTERVAL_MS, () => getJSON("cluster"));
    this.#poll(this.metrics, INTERVAL_MS, async () => this.traffic.add(await getText("metrics"), performance.now()));
    // A denied request would be audited each time.
    this.#poll(this.backups, BACKUP_INTERVAL_MS, () => getJSON("backups"), () => this.cluster.data?.may.backups && this.hasQuorum);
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

  /** The member that serves the page. */
  get own() {
    return this.cluster.data?.members.find((member) => member.id === this.cluster.data.member);
  }

  async #poll(source, interval, request, isWanted = () => true) {
    while (!this.#isStopped) {
      let pause = 200;
      if (isWanted()) {
        try {
          Object.assign(source, { data: await request(), at: Date.now(), error: null });
        } catch (error) {
          source.error = error;
        }
        if (!this.#isStopped) this.#changed(this);
        // After a 429, the routes must not keep colliding.
        pause = interval * (source.error?.status === 429 ? 0.5 + Math.random() : 1);
      }
      await new Promise((resolve) => setTimeout(resolve, pause));
    }
  }
}
