/** The admin methods that erase records. */
import { reported } from "#base";
import type { Observer } from "#base";
import type { CallAccess } from "#server/service";
import type { Eraser } from "../erasure/eraser.ts";
import type { SomeHandlers } from "./leader-methods.ts";
import { partitionOf } from "./request-fields.ts";

export function erasureMethods(
  eraser: Pick<Eraser, "eraseKey" | "eraseRange">,
  observer: Observer,
): SomeHandlers {
  const reporting = <T>(erasure: Promise<T>, access: CallAccess | undefined): Promise<T> =>
    erasure.catch((error: unknown) => {
      throw reported(observer, error, access?.caller.subject);
    });
  return {
    EraseRecords: (request, access) => {
      const { from, to = from + 1 } = request;
      const of = partitionOf(request);
      const erasure = eraser.eraseRange(of, { from, to }, (each) => allows(access, each));
      return reporting(erasure, access);
    },
    EraseKey: (request, access) => {
      const { topic } = partitionOf(request);
      const key = typeof request.key === "string" ? Buffer.from(request.key) : request.key;
      const erasure = eraser.eraseKey(topic, key, (each) => allows(access, each));
      return reporting(erasure, access);
    },
  };
}

/** Whether the client may erase records in `topic`. `access` is undefined if there is no ACL. */
function allows(access: CallAccess | undefined, topic: string): boolean {
  return access?.allows(topic) ?? true;
}
