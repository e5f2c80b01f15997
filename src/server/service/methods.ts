/** Handles the admin methods for both gRPC and HTTP. */
import { checkNotInternal, DEFAULT_TOPIC, ProglogError } from "#base";
import type { Sender, ServerStatus } from "#base";
import { isLeaderMethod, METHODS, topicFieldOf } from "#api/methods";
import type {
  ControlMethodName,
  ControlRequest,
  ControlResponse,
  LeaderMethodName,
  ServerMethodName,
} from "#api/methods";
import type { CallAccess } from "./access/call-access.ts";
import { permissionsOf } from "./access/client-permissions.ts";
import { listTotals } from "./list-topics.ts";
import type { RegistryControl } from "./schema-registry.ts";
import type { Topics } from "./topics.ts";

/**
 * The admin methods that the leader handles. The agent implements this interface. A method that changes state rejects
 * with `NOT_LEADER` if no leader is reachable.
 *
 * Permissions are normally checked before `ask` is called. For consumer group methods, the leader checks them instead,
 * using `access`, because only the leader knows which topics a group reads.
 */
export interface ClusterControl {
  ask<Name extends LeaderMethodName>(
    name: Name,
    request: ControlRequest<Name>,
    access?: CallAccess,
    /** Aborted at the caller's deadline, which stops any attempts to transfer leadership. */
    signal?: AbortSignal,
    sender?: Sender,
  ): Promise<ControlResponse<Name>>;
}

/** The dependencies of the admin methods. A log that is not part of a cluster has only `topics`. */
export interface MethodHost {
  readonly topics: Topics;
  readonly control: ClusterControl | undefined;
  readonly registry?: RegistryControl | undefined;
  readonly status: (() => Promise<ServerStatus>) | undefined;
}

export type Handlers<Names extends ControlMethodName> = {
  readonly [Name in Names]: (
    request: ControlRequest<Name>,
    access: CallAccess | undefined,
    signal?: AbortSignal,
    sender?: Sender,
  ) => ControlResponse<Name> | Promise<ControlResponse<Name>>;
};

function handlersOf({ topics, status, registry }: MethodHost): Handlers<ServerMethodName> {
  return {
    GetServerStatus: () => (status ?? noCluster)(),
    GetPermissions: (request, access) => permissionsOf(access, request.topics ?? [], topics),
    CallSchemaRegistry: (request, access, signal, sender) =>
      (registry ?? noCluster()).call(request, access, signal, sender),
    GetTopicTotals: (request, access) => listTotals(topics, request, access),
  };
}

/**
 * Checks that the client may use the request's topic, then calls the method's handler. The gRPC or HTTP layer must
 * already have checked `access.rejectionAtStart`.
 */
export async function callMethod<Name extends ControlMethodName>(
  host: MethodHost,
  name: Name,
  request: ControlRequest<Name>,
  access: CallAccess | undefined,
  signal?: AbortSignal,
  sender?: Sender,
): Promise<ControlResponse<Name>> {
  const field = topicFieldOf(name);
  const names: { readonly name?: string; readonly log?: string | undefined } = request;
  const topic = field && (names[field] ?? "");
  if (topic !== undefined) access?.check(topic);
  if (field !== "log") checkLogName(names.log ?? "");
  if (topic !== undefined && METHODS[name].allowsInternal !== true) {
    checkNotInternal(topic, host.topics);
  }
  // The compiler cannot narrow `request` together with `name`.
  const response: unknown = await (isLeaderMethod(name)
    ? (host.control ?? noCluster()).ask(name, request, access, signal, sender)
    : handlersOf(host)[name as ServerMethodName](request as never, access, signal, sender));
  // The permission may have been revoked during the wait.
  if (topic !== undefined && METHODS[name].longPoll) access?.check(topic);
  return response as ControlResponse<Name>;
}

/** Whether a call changes nothing, so that `ResponseSlots.query` may repeat it. */
export function isQuery(name: ControlMethodName, request: object): boolean {
  if (name !== "CallSchemaRegistry") return !METHODS[name].changes;
  return (request as ControlRequest<typeof name>).method === "GET";
}

/** In methods that take no topic, the `log` field refers to the whole log, so it must be empty or `default`. */
function checkLogName(name: string): void {
  if (name === "" || name === DEFAULT_TOPIC) return;
  throw new ProglogError("UNKNOWN_LOG", `there is no log named ${JSON.stringify(name)}`, {
    details: { log: name },
  });
}

function noCluster(): never {
  throw new ProglogError("UNKNOWN_METHOD", "this server is not part of a cluster", {
    notAppended: true,
  });
}
