/**
 * Transfers between accounts in Kafka's transactions, while the programs and the leaders are killed.
 *
 * `Transfer.java` and `transfer.mjs` get the addresses and a transactional id. They read `NUMBER FROM TO AMOUNT`
 * from the topic `transfers`. For each, they write `NUMBER -AMOUNT` and `NUMBER AMOUNT` to `entries`, with the
 * account as the key. A transaction has up to ten transfers and their offsets. Each fourth one is aborted and
 * repeated. They print a line after each commit, and end at any error.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { connect } from "../../../../src/clients/node/index.ts";
import type { Client, LogRecord } from "../../../../src/clients/node/index.ts";
import { cleanEnvironment } from "../../../support/program.ts";
import { proglog } from "../../support/agent.ts";
import { ClusterProcesses } from "../../support/cluster.ts";
import type { CommandLine } from "../clients/install.ts";
import { runKcat } from "../kafka-clients.ts";
import { classPath, TOOLS } from "./install.ts";
import { javaArguments } from "./java.ts";
import { until } from "./until.ts";

const PARTITIONS = [0, 1, 2, 3];
const ACCOUNTS = 20;
/** Written at each look while the test waits for commits, so that the programs have work at a kill. */
const TRANSFERS_PER_PARTITION = 100;
const BACKLOG_MAX = 1_000;
const COMMITS_BEFORE_KILL = 5;
const SAID_CHARS_MAX = 3_000;

export interface Transfers {
  readonly kills: number;
  readonly transfers: number;
  /** Entries in the log that no reader may return. */
  readonly aborted: number;
  /** How often a program ended by an error. */
  readonly failures: number;
}

/** Kills a program and the leader in turn. Every reader must get both entries of each transfer once. */
export async function transfer(
  folder: string,
  name: "java" | "kafkajs",
  kills: number,
): Promise<Transfers> {
  const path = name === "java" ? await classPath(TOOLS) : "";
  const flags = ["--kafka-group-delay", "0"];
  await using cluster = await ClusterProcesses.start({ folder, flags, hasKafka: true });
  const { addresses, kafkaAddresses: servers } = cluster;
  for (const topic of ["transfers", "entries"]) {
    const partitions = ["--partitions", `${PARTITIONS.length}`];
    await proglog(addresses.join(","), "topic", "create", topic, ...partitions);
  }
  await using client = connect(addresses.join(","));
  await using producer = client.producer();
  const javaWith = (id: string): CommandLine => {
    const options = { classPath: path, main: "Transfer", args: [servers, id], folder };
    return ["java", ...javaArguments(options)];
  };
  // kafkajs sends no generation with its offsets, so it is exact only without rebalances between members.
  const commands: readonly CommandLine[] =
    name === "java"
      ? [javaWith("first"), javaWith("second")]
      : [[process.execPath, join(import.meta.dirname, "transfer.mjs"), servers, "only"]];
  const programs = commands.map((command) => new Restarted(command));

  /** As `ACCOUNT NUMBER AMOUNT`. */
  const expected: string[] = [];
  const followed: string[] = [];
  const over = new AbortController();
  const following = Promise.all(
    PARTITIONS.map(async (partition) => {
      const records = client
        .topic("entries", { partition })
        .records({ follow: true, signal: over.signal });
      for await (const record of records) followed.push(lineOf(record));
    }),
  ).catch((error: unknown) => (over.signal.aborted ? undefined : error));

  const write = async (): Promise<void> => {
    if (expected.length - followed.length > 2 * BACKLOG_MAX) return;
    const acks: Promise<unknown>[] = [];
    for (let at = 0; at < TRANSFERS_PER_PARTITION * PARTITIONS.length; at++) {
      const number = expected.length / 2;
      const from = number % ACCOUNTS;
      const to = (number * 7 + 3) % ACCOUNTS;
      const amount = 1 + (number % 97);
      expected.push(`${from} ${number} -${amount}`, `${to} ${number} ${amount}`);
      const place = { topic: "transfers", partition: at % PARTITIONS.length };
      acks.push((await producer.send({ value: `${number} ${from} ${to} ${amount}` }, place)).ack);
    }
    await Promise.all(acks);
  };
  const untilWorking = async (program: Restarted): Promise<void> => {
    const wanted = program.commits + COMMITS_BEFORE_KILL;
    await until("further commits", async () => {
      await write();
      return program.commits >= wanted || undefined;
    });
  };

  try {
    for (let kill = 0; kill < kills; kill++) {
      const program = programs[Math.floor(kill / 2) % programs.length] ?? assert.fail();
      const leader = await cluster.leader();
      await untilWorking(program);
      if (kill % 2 === 0) {
        await program.kill();
      } else {
        await cluster.end(leader, "SIGKILL");
        await untilWorking(program);
        await cluster.run(leader);
      }
    }
    await until("all transfers are booked", () => {
      const booked = new Set(followed);
      return Promise.resolve(expected.every((each) => booked.has(each)) || undefined);
    });
  } catch (cause) {
    throw new Error(`${String(cause)}\n${programs.map(({ said }) => said).join("\n")}`, { cause });
  } finally {
    over.abort();
    await Promise.all(programs.map((program) => program.stop()));
    assert.ifError(await following);
  }

  assertSame("a reader that followed the topic", followed, expected);
  for (const at of addresses.keys()) {
    await using own = cluster.only(at);
    assertSame(`server ${at}`, await readEntries(own), expected);
  }
  const byKafka = async (isolation: string): Promise<string[]> => {
    const how = ["-C", "-e", "-f", "%k %s\n", "-X", `isolation.level=${isolation}`];
    return (await runKcat(["-b", servers, "-t", "entries", ...how])).trimEnd().split("\n");
  };
  assertSame("kcat", await byKafka("read_committed"), expected);
  const aborted = (await byKafka("read_uncommitted")).length - expected.length;
  assert.ok(aborted > 0, "transactions were aborted");
  const failures = programs.reduce((sum, program) => sum + program.failures, 0);
  return { kills, transfers: expected.length / 2, aborted, failures };
}

function lineOf({ key, value }: LogRecord): string {
  return [key, value].map((bytes) => Buffer.from(bytes ?? []).toString()).join(" ");
}

async function readEntries(client: Client): Promise<string[]> {
  const lines: string[] = [];
  for (const partition of PARTITIONS) {
    const records = client.topic("entries", { partition }).records({ consistency: "linearizable" });
    for await (const record of records) lines.push(lineOf(record));
  }
  return lines;
}

/** Equal entries give equal balances, whose sum is 0. */
function assertSame(source: string, found: readonly string[], expected: readonly string[]): void {
  const missing = new Set(expected);
  const surplus = found.filter((line) => !missing.delete(line));
  assert.deepEqual({ source, surplus, missing }, { source, surplus: [], missing: new Set() });
}

/** A program that is started again whenever it ends, as by a service manager. */
class Restarted {
  commits = 0;
  failures = 0;
  said = "";
  readonly #command: CommandLine;
  #child: ChildProcess;
  #isOver = false;

  constructor(command: CommandLine) {
    this.#command = command;
    this.#child = this.#start();
  }

  async kill(): Promise<void> {
    const closed = once(this.#child, "close");
    this.#child.kill("SIGKILL");
    await closed;
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await this.kill();
  }

  #start(): ChildProcess {
    const [program, ...args] = this.#command;
    const child = spawn(program, args, { env: cleanEnvironment(), stdio: "pipe" });
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      this.commits += text.split("\n").length - 1;
    });
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.said = (this.said + text).slice(-SAID_CHARS_MAX);
    });
    child.on("close", (code) => {
      if (code !== null) this.failures += 1;
      if (!this.#isOver) this.#child = this.#start();
    });
    return child;
  }
}
