/**
 * Every case in which a server's response depends on the client's library. Each entry names the defect, and recognizes
 * the client as narrowly as the protocol allows, because a workaround for one client can break another.
 *
 * `npm run prove -- client-matrix` runs each entry against the real client.
 */
import type { Isolation } from "#base";

/** A library, as it names itself in ApiVersions 3 and later. */
export interface ClientSoftware {
  readonly name: string;
  readonly version: string;
}

/** The facts that a Kafka request and its connection reveal about the client. */
export interface KafkaClientTraits {
  /** The version of the request. */
  readonly version: number;
  readonly software?: ClientSoftware | undefined;
  /** The version of the connection's ApiVersions request, if it has sent one. */
  readonly handshakeVersion?: number | undefined;
}

const PLATFORMATIC = "platformatic-kafka";

export const WORKAROUNDS = {
  /**
   * `@platformatic/kafka` 1.x crashes with a TypeError if Metadata omits its previous coordinator. Dead brokers harm
   * other clients: franz-go keeps dialing its coordinator, and admin clients ask each broker for its groups.
   *
   * The client identifies itself only to its first server. The other servers recognize it because it always asks for
   * authorized operations, unlike franz-go 1.18, which also leaves connections unnamed (twmb/franz-go#1298). Early
   * releases of 2.x ask for them too, so they match on servers that have not seen their name.
   */
  listDeadBrokers({ version, software }: KafkaClientTraits, asksForOperations: boolean): boolean {
    if (software === undefined) return asksForOperations && version >= 9 && version <= 12;
    return software.name === PLATFORMATIC && Number.parseInt(software.version) <= 1;
  },

  /**
   * A `@platformatic/kafka` 2.x consumer looks for a new coordinator only after a connection to the old one has failed.
   * If Metadata drops that broker before the next heartbeat, it never commits again (`Consumer.#handleError` in
   * 2.15.0). Its admin client names no topics when it lists groups.
   */
  listDeadBrokersAfterFailover(
    { version, software }: KafkaClientTraits,
    namesTopics: boolean,
  ): boolean {
    return (
      namesTopics && (software === undefined ? version === 12 : software.name === PLATFORMATIC)
    );
  },

  /**
   * kafkajs keeps the first bootstrap server that responds to ApiVersions, even if that server knows no leader.
   * Its highest version of the request is 2.
   */
  rejectHandshakeWithoutLeader({ version }: KafkaClientTraits): boolean {
    return version <= 2;
  },

  /**
   * kafka-go's Reader delivers transaction markers as messages. After a response with only an empty batch, it
   * rewinds to offset 1 (`Batch.readMessage` in 0.4.51). It opens each connection with ApiVersions 0.
   */
  coverGapWithHiddenMarker({ version, handshakeVersion }: KafkaClientTraits): boolean {
    return version === 10 && handshakeVersion === 0;
  },

  /**
   * kafka-python 2.0 delivers markers too (dpkp/kafka-python#1853), and raises an IndexError for a response with only
   * an empty batch. It deserializes even the records before its position, so those must be real as well. If there is no
   * such record nearby, the client stays before the gap until the next record arrives.
   *
   * Most of its connections send no ApiVersions, so other old clients can match too.
   */
  coverGapWithPreviousBatch(
    { version, handshakeVersion = 0 }: KafkaClientTraits,
    isolation: Isolation,
  ): boolean {
    return version === 4 && handshakeVersion === 0 && isolation === "uncommitted";
  },

  /**
   * With the book's resolver, grpc-go before 1.35 replaces all connections after each GetServers response
   * (grpc/grpc-go#4024). Each failed connection triggers another request, so a dead server causes a reconnect loop.
   */
  omitDeadServers(userAgent: string): boolean {
    const minor = /(?:^| )grpc-go\/1\.(\d+)\./.exec(userAgent)?.[1];
    return minor !== undefined && Number(minor) < 35;
  },
};
