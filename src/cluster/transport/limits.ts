import { gossipMembersMax } from "../gossip/limits.ts";
import { raftMembersMax } from "../raft/limits.ts";

const KiB = 1024;
const MiB = 1024 * KiB;

/** How many ephemeral ports are tried to find one that is free on both addresses of `localhost`. */
export const freePortAttemptsMax = 16;
/** How many connections may wait in the kernel to be accepted. The system can have a lower limit (`somaxconn`). */
export const listenBacklog = 16_384;
/** Handshakes get this much time and this many steps of each event loop turn; see `HandshakePacer`. */
export const handshakeMsPerTurn = 5;
export const handshakeStepsPerTurn = 32;
/** How much a client may send before the server begins its TLS handshake: a record of 16 KiB, and some more. */
export const clientHelloBytesMax: number = 20 * KiB;
/**
 * A process that opens thousands of connections needs many seconds for its side of the handshakes. So beyond
 * `calmHandshakesMax` simultaneous handshakes, each adds this much to their timeout, up to `handshakeGraceMsMax`.
 */
export const handshakeGraceMs = 10;
export const calmHandshakesMax = 128;
export const handshakeGraceMsMax = 55_000;
/**
 * The number of file descriptors reserved for uses other than client connections: 64 segments, links to other servers,
 * gossip, health checks, and Node itself. At most half of the process's descriptor limit is reserved.
 */
export const otherDescriptors = 256;
/** How many connections may exceed the connection limit: handshakes, peers, and sockets that are still closing. */
export const connectionsOverMax = 32;
/** On a full server, this many handshakes that claim to come from other servers are displaced last. */
export const peerHandshakesSpared = 16;
/** A rejection is logged once per reason and client address within this interval. */
export const rejectionsLogIntervalMs = 60_000;
/** The maximum number of rejected connections logged per `rejectionsLogIntervalMs`, across all addresses. */
export const rejectionsLoggedMax = 20;

/** The maximum decompressed size of a packet. Peers limit packets to 1,400 bytes before compression. */
export const gossipPacketInflatedBytesMax: number = 64 * KiB;
/** The maximum size of a stream message, before and after decompression. It must fit all members and Serf's state. */
export const gossipStreamBytesMax: number = 24 * MiB;
export const gossipStreamInflatedBytesMax: number = 24 * MiB;
/** The maximum size of Serf's state in a stream message, as in memberlist. */
export const gossipSerfStateBytesMax: number = 20 * MiB;
/**
 * The maximum number of rows (one per member) in a push/pull, which is memberlist's full state exchange. A message with
 * more rows is rejected as a whole.
 */
export const gossipRowsMax: number = gossipMembersMax;
/** The maximum size of one member's row in a push/pull, including its name and tags. */
export const gossipRowBytesMax: number = 64 * KiB;
/**
 * The maximum number of msgpack values in one message. Serf's full state, with every member's Lamport time and all
 * buffered events, needs less than half of this.
 */
export const gossipValuesMax: number = 256 * KiB;
/** The total bytes per stream that may be parsed again because a value was still incomplete. */
export const gossipStreamRereadBytesMax: number = 4 * MiB;
/** The maximum number of concurrent inbound streams, as in memberlist, and the total bytes that they may buffer. */
export const gossipServedStreamsMax = 128;
export const gossipServedBytesMax: number = 64 * MiB;
/** The time allowed for receiving the message on an inbound gossip stream and sending the reply. */
export const gossipServedStreamMs = 10_000;
/** The maximum number of keys in a keyring: enough for the previous, current and next key, plus some leftovers. */
export const gossipKeysMax = 16;
/** The maximum number of resolved addresses that are used per seed name. */
export const joinAddressesMax = 64;
/**
 * Limits of Serf's agent RPC: connections, the size of a request, streams per connection, and the output
 * buffer for a slow client.
 */
export const ipcConnectionsMax = 64;
export const ipcRequestBytesMax: number = 64 * KiB;
export const ipcStreamsMax = 16;
export const ipcBufferBytesMax: number = 1 * MiB;
/** The time for a running request to finish when the server closes the port. */
export const ipcLastResponseMs = 1_000;
/** The maximum size of an agent's response to a command. It must fit all members with all their tags. */
export const ipcResponseBytesMax: number = 64 * MiB;
/** The maximum number of queries that await an RPC client's response. The oldest is forgotten first. */
export const ipcQueriesMax = 256;
/** How many recent log lines are replayed to a new `serf monitor`. */
export const ipcLogLinesMax = 512;

/** The maximum frame size on a control connection. Heartbeats, votes and reads need less than a hundred bytes. */
export const peerControlFrameBytesMax: number = 1 * KiB;
/**
 * The limits of each connection's send queue, in messages and bytes. Beyond them, the oldest messages are dropped. Both
 * exceed what Raft has in flight (`raftInflightBytesMax`, plus one message) together with calls and replies. Otherwise a
 * slow link would drop entries, and then carry the following ones in vain.
 */
export const peerQueueMessagesMax = 512;
export const peerQueueBytesMax: number = 12 * MiB;
/**
 * Both queue limits are multiplied by this factor from when a large entry or append is queued until the queue has
 * drained. Otherwise that one frame could exceed the limits and cause the other messages to be dropped.
 */
export const peerQueueLargeFactor = 8;
/** Payloads up to this size are copied into the frame. Larger ones are written to the socket without a copy. */
export const peerCopyBytesMax: number = 4 * KiB;
/** The ping interval, and the number of missed pongs after which a connection is closed. */
export const peerPingIntervalMs = 1_000;
export const peerPingsMissedMax = 5;
/** A data connection counts as hung if it was silent for this much longer than the same peer's control connection. */
export const peerHungMs = 3_000;
/** The maximum number of pending outbound calls, and of running inbound calls per method and calling server. */
export const peerCallsMax = 1_024;
export const peerCallsServedMax = 64;
/** The long polls that the clients of a follower share. */
export const forwardedLongPollsMax = 20_000;
/**
 * Replaces `peerCallsMax` and `peerCallsServedMax` for long polls, which are counted separately. It covers
 * `forwardedLongPollsMax` with its reserves (see `Shares`).
 */
export const peerLongPollsMax = 23_000;
/**
 * How long a server that is shutting down waits for its peers' pending calls to complete. Client requests get the same
 * grace period.
 */
export const peerStoppingMsMax = 10_000;
/**
 * After a server announces its shutdown, its peers stop calling it for up to this long. The value exceeds
 * `peerStoppingMsMax`, because a slow server may still have its port open after that grace period.
 */
export const peerStoppedMsMax = 30_000;
/** How long the peers remember that announcement. By default, Kafka consumers keep a preferred replica this long. */
export const peerStopRememberedMs = 300_000;
/**
 * The delay after a failed connection attempt. It doubles, with jitter, up to `peerRetryMsMax`, which also applies
 * after a rejected handshake.
 */
export const peerRetryMsMin = 50;
export const peerRetryMsMax = 2_000;
/** How long replies wait for a connection to their caller. Forwarded appends time out after this time. */
export const peerReplyKeptMsMax = 30_000;
/** If one address of a server does not respond for this long, its other address is tried in parallel. */
export const peerNextHostMs = 250;
/** A peer's hello cuts the reconnection backoff short, but at most once per this interval. */
export const peerWakePauseMs = 200;
/** The maximum number of links to replicas outside the configuration. The oldest link is dropped first. */
export const peersLearnedMax = 64;
/** The minimum interval between log lines about rejected or invalid connections. Metrics still count every one. */
export const peerComplaintIntervalMs = 1_000;
/**
 * The minimum interval between identical warnings about peer connections, and how many distinct warnings are
 * remembered. The number is bounded because any client can cause new ones.
 */
export const peerSameComplaintIntervalMs = 600_000;
export const peerComplaintsMax = 64;
/** The maximum number of inbound replica connections: two per member, plus two more while those are replaced. */
export const peerConnectionsMax: number = 4 * raftMembersMax;
/** The maximum size of a filter's regular expression, in characters and in compiled instructions. */
export const gossipExpressionCharsMax = 256;
export const gossipExpressionStepsMax = 2_048;
/** Near the memory limit, garbage is collected before a larger frame is received. Only large records need one. */
export const smallFrameBytesMax: number = 4 * MiB;
/** The memory to make room for before a large frame is received: the frame, and the entry that is written from it. */
export const largeFrameCopies = 2;
