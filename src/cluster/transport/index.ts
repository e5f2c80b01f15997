/**
 * # cluster/transport: connections between processes
 *
 * One port serves all protocols of a server. The protocol is determined by the first bytes of a
 * connection or by its TLS handshake. Authentication and the content are handled by the component
 * that receives the connection.
 *
 * Gossip has its own port for UDP and TCP, with the wire format of memberlist and Serf. A packet is
 * decoded from outside to inside, with a limit in each layer. Invalid input never throws, never uses
 * unlimited memory, and is logged at most once per second.
 *
 * Replicas use two connections per direction: one for heartbeats, votes and reads, and one for entries,
 * so that heartbeats never wait behind large messages. Entries have the same bytes as in the log
 * (`LogWire`). Queues are limited, and further messages are dropped, because Raft resends them.
 * `PeerCalls` sends other requests between servers over the same links, at most once, and reports
 * whether a failed one may have arrived. The sender of a message is always the server from the
 * handshake.
 *
 * Invariants: a connection is handed to its protocol once, with all its bytes unread. Before that, it has a
 * timeout; afterwards, it is still closed with the port.
 *
 * Not handled here: certificates and the names in them (`auth`).
 */
export { formatIp, resolveHost } from "./port/address.ts";
export { compileExpression } from "./gossip/expression.ts";
export { Keyring } from "./gossip/keyring.ts";
export { serfCodec } from "./gossip/message.ts";
export { GossipSocket } from "./gossip/socket.ts";
export { IpcClient, type IpcMember } from "./serf-rpc/client.ts";
export { IpcLog } from "./serf-rpc/log.ts";
export { IpcServer, type IpcServerOptions } from "./serf-rpc/server.ts";
export { LOOPBACK_INCOMPLETE, type PortOpener } from "./port/listen.ts";
export * from "./port/mux.ts";
export { PeerCalls, type PeerHandler } from "./peers/calls.ts";
export type { PeerRole, Rejected } from "./peers/greeting.ts";
export { RAFT_ALPN } from "./peers/hello.ts";
export type { Hello, HelloResponse, PeerIdentity } from "./peers/hello.ts";
export { dialPlain } from "./peers/link.ts";
export type { PeerAddress, PeerDial } from "./peers/link.ts";
export { firstReached } from "./peers/first-reached.ts";
export { PeerLinks } from "./peers/links.ts";
export { PeerListener } from "./peers/listener.ts";
export type { PeerMessage } from "./peers/message.ts";
export { sniffPrefix } from "./port/sniff.ts";
export { PEER_SERVER_NAME, type TlsListenerOptions } from "./port/tls-listener.ts";
export { ConnectionSlots, descriptorsMax, processSlots } from "./port/connection-slots.ts";
