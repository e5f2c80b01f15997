import type { Child } from "../processes/child.ts";

/** What the members of a crowd send. */
export type CrowdCall = "heartbeat" | "commit" | "produce";

export interface CrowdOptions {
  readonly address: string;
  readonly members: number;
  /** Member `n` is in group `n % groups`. */
  readonly groups: number;
}

/** Members of consumer groups that act together, in the process of `group-members-process.ts`. */
export class Crowd {
  readonly name: string;
  readonly #process: Child;

  private constructor(process: Child, name: string) {
    this.#process = process;
    this.name = name;
  }

  /** Connects the members. They do not join yet. */
  static async open(process: Child, name: string, options: CrowdOptions): Promise<Crowd> {
    await process.call("open", { crowd: name, ...options });
    return new Crowd(process, name);
  }

  /** Creates the topic of all crowds. */
  async createTopic(partitions: number): Promise<void> {
    await this.#process.call("createTopic", { crowd: this.name, partitions });
  }

  /** All members join at once. Returns the time until the last one has its assignment, in ms. */
  join(): Promise<number> {
    return this.#together("join");
  }

  /** The leaders begin a rebalance. Returns the time as `join`. */
  rebalance(): Promise<number> {
    return this.#together("rebalance");
  }

  /** Each member sends the next request as soon as it has an answer. */
  async flood(call: CrowdCall, count: number): Promise<void> {
    await this.#process.call("flood", { crowd: this.name, call, count });
  }

  async #together(call: "join" | "rebalance"): Promise<number> {
    return (await this.#process.call("together", { crowd: this.name, call })) as number;
  }
}
