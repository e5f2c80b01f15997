import { TEST_SEAM } from "#base";
import { startTestServer, type TestServer, type TestServerOptions } from "../index.ts";
import type { InternalOptions } from "../test-server.ts";

/**
 * Starts a test server that does not intercept Kafka requests, so that an empty fetch waits for its full timeout. Used
 * by tests of the Kafka protocol.
 */
export function startWithLongFetches(options?: TestServerOptions): Promise<TestServer> {
  const all: InternalOptions = { ...options, [TEST_SEAM]: { interceptsKafka: false } };
  return startTestServer(all);
}
