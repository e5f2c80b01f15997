import type { handleUnaryCall } from "@grpc/grpc-js";
import { CONTROL_CODECS } from "../api/index.ts";
import type { ControlCodec, ControlMethodName, ControlMethods } from "../api/index.ts";
import { checkNotInternal } from "../base/index.ts";
import type { Observer, ProglogError } from "../base/index.ts";
import type { ClusterControl } from "../service/index.ts";
import { checkLogName, statusWith, unary } from "./calls.ts";
import type { StatusOf } from "./calls.ts";
import { openCallOf } from "./open-call.ts";

const OF_A_TOPIC: ReadonlySet<ControlMethodName> = new Set([
  "SetRetention",
  "DeleteBefore",
  "EraseRecords",
]);

const NAMING_A_TOPIC: ReadonlySet<ControlMethodName> = new Set([
  "CreateTopic",
  "SetTopic",
  "DeleteTopic",
]);

type Handlers = Readonly<Record<ControlMethodName, handleUnaryCall<Buffer, Buffer>>>;

/** The methods of `cluster.v1.Cluster` over one cluster. */
export class ClusterService {
  readonly #control: ClusterControl;
  readonly #log: { readonly name: string };
  readonly #statusOf: StatusOf;
  #stopped: ProglogError | undefined;

  constructor(control: ClusterControl, log: { readonly name: string }, observer: Observer) {
    this.#control = control;
    this.#log = log;
    this.#statusOf = statusWith(observer);
  }

  /** The implementation of `CLUSTER_METHODS` for `server.addService`. */
  handlers(): Handlers {
    return {
      GetStatus: this.#answering("GetStatus", CONTROL_CODECS.GetStatus),
      TransferLeadership: this.#answering("TransferLeadership", CONTROL_CODECS.TransferLeadership),
      AddMember: this.#answering("AddMember", CONTROL_CODECS.AddMember),
      RemoveMember: this.#answering("RemoveMember", CONTROL_CODECS.RemoveMember),
      CreateTopic: this.#answering("CreateTopic", CONTROL_CODECS.CreateTopic),
      SetTopic: this.#answering("SetTopic", CONTROL_CODECS.SetTopic),
      DeleteTopic: this.#answering("DeleteTopic", CONTROL_CODECS.DeleteTopic),
      SetRetention: this.#answering("SetRetention", CONTROL_CODECS.SetRetention),
      DeleteBefore: this.#answering("DeleteBefore", CONTROL_CODECS.DeleteBefore),
      EraseRecords: this.#answering("EraseRecords", CONTROL_CODECS.EraseRecords),
      ListGroups: this.#answering("ListGroups", CONTROL_CODECS.ListGroups),
      DescribeGroup: this.#answering("DescribeGroup", CONTROL_CODECS.DescribeGroup),
      ResetGroup: this.#answering("ResetGroup", CONTROL_CODECS.ResetGroup),
      DeleteGroup: this.#answering("DeleteGroup", CONTROL_CODECS.DeleteGroup),
    };
  }

  /** Rejects further changes. `GetStatus` is still answered. */
  stop(error: ProglogError): void {
    this.#stopped = error;
  }

  #answering<Name extends ControlMethodName>(
    name: Name,
    { decodeRequest, encodeResponse }: ControlCodec<Name>,
  ): handleUnaryCall<Buffer, Buffer> {
    return unary(this.#statusOf, async (bytes, call) => {
      if (this.#stopped !== undefined && name !== "GetStatus") throw this.#stopped;
      const request = decodeRequest(bytes);
      const access = openCallOf(call)?.access;
      if (OF_A_TOPIC.has(name)) access?.check(request.log);
      if (NAMING_A_TOPIC.has(name))
        access?.check((request as ControlMethods["DeleteTopic"]["request"]).name);
      // Records and retention of a topic are its own; all other operations are about the whole log.
      if (OF_A_TOPIC.has(name)) checkNotInternal(request.log);
      else checkLogName(this.#log, request.log);
      // Deleting an internal topic is allowed, because nothing else helps if it is damaged.
      if (name === "CreateTopic" || name === "SetTopic") {
        checkNotInternal((request as ControlMethods["SetTopic"]["request"]).name);
      }
      return encodeResponse(await this.#control.ask(name, request, access));
    });
  }
}
