import { gossipMembersMax } from "../gossip/limits.ts";
import { raftMembersMax } from "../raft/limits.ts";

const KiB = 1024;
const MiB = 1024 * KiB;

/** Ports that the system is asked for, until one is free on both addresses of `localhost`. */
export const freePortAttemptsMax = 16;
/** Connections on a port without a known protocol. A new one replaces the oldest. */
export const handshakesMax = 4_096;
/**
 * File descriptors that client connections leave free, but at most half of the process's limit: for
 * 64 segments, links to other servers, gossip, health checks, and Node itself.
 */
export const otherDescriptors = 256;
/** Connections above the limit, until closed ones are gone, and then only for other servers. */
export const connectionsOverMax = 32;
/**
 * Connections without a first byte that are kept if there is no free descriptor. They may belong to
 * other servers and must not be closed for every new client.
 */
export const handshakesSpared = 16;
/** The same refusal is logged once per client address within this time. */
export const refusalsLogIntervalMs = 60_000;
/** Refused connections logged within that time, over all addresses. */
export const refusalsLoggedMax = 20;

/** Decompressed data in one packet. Peers limit packets to 1,400 bytes before compression. */
export const gossipPacketInflatedBytesMax: number = 64 * KiB;
/** One stream message, compressed and decompressed. It contains all members and Serf's state. */
export const gossipStreamBytesMax: number = 24 * MiB;
export const gossipStreamInflatedBytesMax: number = 24 * MiB;
/** Serf's state in such a message; the limit of memberlist. */
export const gossipSerfStateBytesMax: number = 20 * MiB;
/** Rows of a push/pull. With more, the whole message would be refused. */
export const gossipRowsMax: number = gossipMembersMax;
/** One row, with name and tags. */
export const gossipRowBytesMax: number = 64 * KiB;
/** Values in one message. All members' times and all remembered events need less than half. */
export const gossipValuesMax: number = 256 * KiB;
/** Bytes of incomplete stream values that are parsed repeatedly. */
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
/** An agent's answer to a command: all members with all tags. */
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
/** Both are so many times higher behind a large entry or append, which would displace all other messages. */
export const peerQueueLargeFactor = 8;
/** Payloads from this size are written to the socket without a copy. */
export const peerCopyBytesMax: number = 4 * KiB;
/** The interval of pings, and the number of missing answers after which a connection is closed. */
export const peerPingIntervalMs = 1_000;
export const peerPingsMissedMax = 5;
/** A data connection has hung if it was silent for this much longer than the control connection beside it. */
export const peerHungMs = 3_000;
/** Pending calls to other servers, and running calls of one method from one server. */
export const peerCallsMax = 1_024;
export const peerCallsServedMax = 64;
/** Both limits for long polls, which are counted separately. */
export const peerLongPollsMax = 20_000;
/** The time that a stopping server waits until the others have the replies to their calls: as long as for clients. */
export const peerStoppingMsMax = 10_000;
/** The time that the others send it no calls. It is longer, because a slow server closes its port late. */
export const peerStoppedMsMax = 30_000;
/**
 * The delay after a failed connection attempt. It doubles, with jitter, up to the second value,
 * which also applies after a refusal.
 */
export const peerRetryMsMin = 50;
export const peerRetryMsMax = 2_000;
/** The time after which a connection to a silent address of a server is also tried at its other one. */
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
