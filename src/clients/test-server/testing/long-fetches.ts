import { TEST_SEAM } from "#base";
import { startTestServer, type TestServer, type TestServerOptions } from "../index.ts";
import type { InternalOptions } from "../test-server.ts";

/** For tests of the Kafka port: an empty fetch waits as long as on any other server. */
export function startWithLongFetches(options?: TestServerOptions): Promise<TestServer> {
  const all: InternalOptions = { ...options, [TEST_SEAM]: { interceptsKafka: false } };
  return startTestServer(all);
}
