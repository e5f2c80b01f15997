/**
 * # clients/test-server: a server for tests of applications
 *
 * `startTestServer` runs a real server in the process of the test, with the same services, log and
 * protocols. It uses free ports of the loopback interface, and a temporary data directory that it
 * deletes at the end.
 *
 * ```ts
 * import { startTestServer } from "proglog/testing";
 *
 * await using server = await startTestServer();
 * const client = server.client();
 * const { offset } = await client.produce({ value: "hello" });
 * ```
 *
 * Invariants:
 *
 * - Nothing is mocked: the server behaves like a cluster of one, or of three.
 * - After `close` no connection is open and no file remains.
 * - In the package, fake timers of a test runner do not affect the server (`real-timers.ts`).
 * - Any number of servers can run concurrently, each with its own time.
 * - `advance` moves only the wall clock (`test-clock.ts`), so leases, sessions and elections are unaffected.
 * - A manual clock stops only the wall clock. Code that measures a delay or an age uses `elapsedMs`, which follows it.
 * - `reset` starts new agents behind the same ports (`held-ports.ts`), so no server state survives a reset.
 * - `clear` keeps the agents, and only moves offsets forward (`clear.ts`), so clients' offsets stay usable.
 * - The unfinished work and the crashes of Kafka consumers are inferred from their requests (`kafka/`).
 * - Only `failOnError` turns crashes and handler errors into rejections (`failures.ts`).
 *
 * Data is not fsynced unless `settings` say so. To simulate a restart, close the server and start another one with the
 * same `dataDir`. TLS and ACLs are set like those of an agent.
 */
export {
  type IdleOptions,
  startTestServer,
  type TestRecordsOptions,
  type TestServer,
  type TestServerOptions,
  type TestTopic,
} from "./test-server.ts";
