import type { TestContext } from "node:test";
import type { Client } from "../../../../src/clients/node/index.ts";
import type { ClusterProcesses } from "../../support/cluster.ts";
import type { Version } from "../upgrade.ts";

/** What the features of a run share. */
export interface Scene {
  readonly t: TestContext;
  /** Three servers, which begin with the release. */
  readonly cluster: ClusterProcesses;
  readonly released: Version;
  /** A client of this version, for all servers. */
  readonly client: Client;
  readonly folder: string;
  /** The folder of the archive that the servers write. */
  readonly archive: string;
  /** Calls `compare` of all features for the server at this address. */
  readonly compare: (address: string) => Promise<void>;
}

/**
 * Gets the server that was just replaced, and those that wait for their turn. The leader is the last one. It keeps the
 * release during the partial upgrade and its rollback, so `rest` is empty only when the upgrade is complete.
 */
export type Check = (at: number, rest: readonly number[]) => Promise<void>;

/** The part of one feature in a run. */
export interface Part {
  /** Uses the feature before each replacement of a server, and after the last one. All features do so at once. */
  readonly step?: () => Promise<unknown>;
  readonly afterUpgrade?: Check;
  readonly afterReturn?: Check;
  /** Ends its work after the load. Then each server is compared. */
  readonly stop?: () => Promise<void>;
  /** All servers run this version, and the load has ended. */
  readonly atEnd?: () => Promise<void>;
  /** Checks what one server returns, between two steps. It can be a restored server of either version. */
  readonly compare?: (client: Client, address: string) => Promise<void>;
  /** Also called if the run has failed. */
  readonly close?: () => Promise<void>;
}

/** Called while all servers run the release, to create topics and start workers. `index.ts` lists all features. */
export type Feature = (scene: Scene) => Part | Promise<Part>;
