import type { Report } from "./observation.ts";

/**
 * B1: all servers with one cluster name belong to one cluster, whatever they saw of each other at
 * the bootstrap, and a server never changes its cluster.
 */
export class OneCluster {
  readonly #report: Report;
  /** By cluster name: its id, and the first server that belonged to it. */
  readonly #known: Map<string, { readonly clusterId: string; readonly name: string }> = new Map();

  constructor(report: Report) {
    this.#report = report;
  }

  /** A server belongs to a cluster. */
  get isMade(): boolean {
    return this.#known.size > 0;
  }

  /** The disk of a server names its cluster. */
  belongs(name: string, clusterName: string, clusterId: string): void {
    const known = this.#known.get(clusterName);
    if (known === undefined) {
      this.#known.set(clusterName, { clusterId, name });
    } else if (known.clusterId !== clusterId) {
      const message = `server ${name} belongs to cluster ${clusterId}, but ${known.name} to ${known.clusterId}; both clusters are named ${clusterName}`;
      this.#report("B1", message);
    }
  }
}
