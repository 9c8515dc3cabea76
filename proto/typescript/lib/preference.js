// Decides which endpoint a call asks first: the leader, because a follower only forwards to it, or
// else a node that answers. The search for the leader sends reads of its own, so that no call waits
// for a frozen node on its behalf.
"use strict";

const SEARCH_EVERY_MS = 1000;

class Preference {
  #endpoints;
  #isLeader;
  #searchedAt = -Infinity;
  /** The endpoints, in the order in which a new call asks them. */
  order;

  /**
   * @param {string[]} endpoints
   * @param {(endpoint: string, withinMs: number) => Promise<boolean>} isLeader Never rejects.
   */
  constructor(endpoints, isLeader) {
    this.#endpoints = endpoints;
    this.#isLeader = isLeader;
    this.order = endpoints;
  }

  /**
   * @param {string} endpoint
   * @param {boolean | undefined} isLeader A node of version 0.8 does not say it.
   * @param {boolean} wasAskedFirst
   */
  noteAnswer(endpoint, isLeader, wasAskedFirst) {
    const isFollower = isLeader === false;
    // A follower's answer to an earlier call must not undo a search that has ended meanwhile.
    if (!isFollower || !wasAskedFirst) this.#prefer(endpoint);
    if (isFollower && endpoint === this.order[0]) this.#searchIfDue();
  }

  /** @param {string} endpoint */
  #prefer(endpoint) {
    if (endpoint === this.order[0]) return;
    this.order = [endpoint, ...this.#endpoints.filter((other) => other !== endpoint)];
  }

  #searchIfDue() {
    if (performance.now() < this.#searchedAt + SEARCH_EVERY_MS) return;
    this.#searchedAt = performance.now();
    for (const endpoint of this.order.slice(1)) {
      void this.#isLeader(endpoint, SEARCH_EVERY_MS).then((isLeader) => {
        if (isLeader) this.#prefer(endpoint);
      });
    }
  }
}

// TypeScript takes a class for a type only if it is exported in this form.
exports.Preference = Preference;
