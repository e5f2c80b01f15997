import { gossipMembersMax } from "../gossip/limits.ts";
import { raftMembersMax } from "../raft/limits.ts";

const KiB = 1024;
const MiB = 1024 * KiB;

/** How many ephemeral ports are tried to find one that is free on both addresses of `localhost`. */
export const freePortAttemptsMax = 16;
/** The maximum connections per port whose protocol is not known yet. Beyond it, the oldest is closed. */
export const handshakesMax = 4_096;
/**
 * File descriptors that client connections leave free, but at most half of the process's limit: for
 * 64 segments, links to other servers, gossip, health checks, and Node itself.
 */
export const otherDescriptors = 256;
/**
 * Connections accepted above the client limit. They cover sockets that are still closing; if the limit is still
 * exceeded once the protocol is known, only connections from other servers are kept.
 */
export const connectionsOverMax = 32;
/**
 * Connections without a first byte that are kept if there is no free descriptor. They may belong to
 * other servers and must not be closed for every new client.
 */
export const handshakesSpared = 16;
/** The same refusal is logged once per client address within this time. */
export const refusalsLogIntervalMs = 60_000;
/** The maximum number of rejected connections logged per `refusalsLogIntervalMs`, across all addresses. */
export const refusalsLoggedMax = 20;

/** Decompressed data in one packet. Peers limit packets to 1,400 bytes before compression. */
export const gossipPacketInflatedBytesMax: number = 64 * KiB;
/** One stream message, compressed and decompressed. It contains all members and Serf's state. */
export const gossipStreamBytesMax: number = 24 * MiB;
export const gossipStreamInflatedBytesMax: number = 24 * MiB;
/** The maximum size of Serf's state in a stream message, as in memberlist. */
export const gossipSerfStateBytesMax: number = 20 * MiB;
/** The maximum number of member rows in a push/pull. A message with more is rejected as a whole. */
export const gossipRowsMax: number = gossipMembersMax;
/** One row, with name and tags. */
export const gossipRowBytesMax: number = 64 * KiB;
/** The maximum msgpack values per message. All members' Lamport times and all remembered events need less than half. */
export const gossipValuesMax: number = 256 * KiB;
/** The total bytes per stream that may be parsed again because a value was still incomplete. */
export const gossipStreamRereadBytesMax: number = 4 * MiB;
/** Concurrent streams from other members, as in memberlist, and their total size. */
export const gossipServedStreamsMax = 128;
export const gossipServedBytesMax: number = 64 * MiB;
/** The duration of a stream from another member, including the reply. */
export const gossipServedStreamMs = 10_000;
/** Keys in a keyring: the previous, current and next one, and some that were not removed. */
export const gossipKeysMax = 16;
/** Addresses of one seed name. */
export const joinAddressesMax = 64;
/**
 * Serf's agent RPC: connections, the size of a request, streams per connection, and the output
 * buffer for a slow client.
 */
export const ipcConnectionsMax = 64;
export const ipcRequestBytesMax: number = 64 * KiB;
export const ipcStreamsMax = 16;
export const ipcBufferBytesMax: number = 1 * MiB;
/** The time for a running request to finish when the server closes the port. */
export const ipcLastAnswerMs = 1_000;
/** The maximum size of an agent's response to a command. It must fit all members with all their tags. */
export const ipcAnswerBytesMax: number = 64 * MiB;
/** Unanswered queries that were sent to a client. */
export const ipcQueriesMax = 256;
/** Earlier log lines that a new `monitor` receives. */
export const ipcLogLinesMax = 512;

/** A frame with a heartbeat, a vote or a read. They need less than a hundred bytes. */
export const peerControlFrameBytesMax: number = 1 * KiB;
/** Queued messages per connection, by number and by bytes. The oldest are dropped. */
export const peerQueueMessagesMax = 64;
export const peerQueueBytesMax: number = 8 * MiB;
/** Both queue limits grow by this factor behind a large entry or append, which would otherwise evict all messages. */
export const peerQueueLargeFactor = 8;
/** Payloads up to this size are copied into the frame. Larger ones are written to the socket without a copy. */
export const peerCopyBytesMax: number = 4 * KiB;
/** The interval of pings, and the number of missing answers after which a connection is closed. */
export const peerPingIntervalMs = 1_000;
export const peerPingsMissedMax = 5;
/** A data connection counts as hung if it was silent for this much longer than the same peer's control connection. */
export const peerHungMs = 3_000;
/** Pending calls to other servers, and running calls of one method from one server. */
export const peerCallsMax = 1_024;
export const peerCallsServedMax = 64;
/** Replaces `peerCallsMax` and `peerCallsServedMax` for long polls, which are counted separately. */
export const peerLongPollsMax = 20_000;
/** How long a stopping server waits for its peers to receive the replies to their calls. Clients get the same time. */
export const peerStoppingMsMax = 10_000;
/**
 * How long peers send no calls to a server that has announced its shutdown. This exceeds `peerStoppingMsMax`, because a
 * slow server closes its port late.
 */
export const peerStoppedMsMax = 30_000;
/**
 * The delay after a failed connection attempt. It doubles, with jitter, up to `peerRetryMsMax`, which also applies
 * after a rejected handshake.
 */
export const peerRetryMsMin = 50;
export const peerRetryMsMax = 2_000;
/** If one address of a server does not respond for this long, its other address is tried in parallel. */
export const peerNextHostMs = 250;
/** The minimum interval of early connection attempts, made when the peer sends a hello. */
export const peerWakePauseMs = 200;
/** Connected replicas that are not in the configuration. The oldest is dropped first. */
export const peersLearnedMax = 64;
/** The minimum interval between logs of refused or invalid connections. All are counted. */
export const peerComplaintIntervalMs = 1_000;
/**
 * The minimum interval between logs of the same refusal, and the number of refusals remembered,
 * because clients can cause new ones.
 */
export const peerSameComplaintIntervalMs = 600_000;
export const peerComplaintsMax = 64;
/** Connections from other replicas: two per member, and the same number while they are replaced. */
export const peerConnectionsMax: number = 4 * raftMembersMax;
/** The regular expression of a filter, in characters and in compiled instructions. */
export const gossipExpressionCharsMax = 256;
export const gossipExpressionStepsMax = 2_048;
