/** The hooks through which `startTestServer` modifies and controls its agent. They are not part of the public API. */
import type { Clock } from "#base";
import type { Replica } from "#cluster/replica";
import type { PortOpener } from "#cluster/transport";
import type { Consumers } from "#groups/consumers/driver";
import type { Coordinator } from "#groups/kafka/driver";
import type { Interceptor } from "#protocols/kafka";
import type { Topics } from "#server/service";

export interface TestSeam {
  /** The clock for records, delays, retries and retention. Deadlines of calls and certificates use the real clock. */
  readonly clock: Clock;
  /** Returns a function that opens the named port, or reuses the open port of the test server's previous agent. */
  readonly portOpener: (name: string) => PortOpener;
  /** See `ProducerTable.idOffset`. */
  readonly producerIdOffset: number;
  /**
   * The Raft term that the test server's previous agent had reached. The new agent continues with a higher term,
   * because Kafka clients ignore a leader epoch that has decreased.
   */
  readonly previousTerm: number;
  readonly interceptKafka: Interceptor | undefined;
  /** Called when a client schedules a delayed record for an absolute time, using the `at` option. */
  readonly onScheduledAt: (topic: string, atMs: number) => void;
  /** Called when the consumer groups become idle. */
  readonly onRest: () => void;
  /** Called at the end of startup. */
  readonly attach: (controls: TestControls) => void;
}

export interface TestControls {
  readonly replica: Replica;
  readonly consumers: Pick<Consumers, "activity" | "clear" | "followClock">;
  readonly topics: Topics;
  /** Undefined without a Kafka port. */
  readonly coordinator: Coordinator | undefined;
  /** Makes this follower resend its workers' waiting long polls to the leader, to check for new work. */
  repeatPolls(): void;
  /** Stops without notifying the other servers: no leadership transfer, and no gossip leave. */
  crash(): Promise<void>;
}
