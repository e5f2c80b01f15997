import { below, type Random } from "../../src/base/index.ts";
import type { FaultDisk } from "../disk/index.ts";
import { lastFenceAt, segmentNames } from "./disk-log.ts";

const STATE_COPY_BYTES = 8_192;

/**
 * Damages a disk in a place where damage differs from a torn write: in a closed segment, which can also lose its end, in
 * the last one before its last fence, or in one or both copies of `raft.state`. Returns a description, or undefined if
 * the disk has nothing to damage.
 */
export function damageDisk(
  disk: FaultDisk,
  directory: string,
  random: Random,
  targets: "segments" | "all" = "all",
): string | undefined {
  const { medium } = disk;
  // A killed process can leave deletions that are not durable. The next start does not see those files.
  const segments = segmentNames(disk, directory, "durable").filter((name) =>
    medium.has(`${directory}/${name}`),
  );
  const sealed = segments.slice(0, -1);
  const flip = (name: string, from: number, to: number): void => {
    const length = Math.min(to, medium.bytes(`${directory}/${name}`).length);
    if (length > from) {
      medium.flipBit(`${directory}/${name}`, 8 * from + below(random, 8 * (length - from)));
    }
  };
  const segment = sealed[below(random, Math.max(1, sealed.length))];
  const last = segments.at(-1);
  switch (targets === "all" ? below(random, 6) : 2 + below(random, 4)) {
    case 0:
      if (!medium.has(`${directory}/raft.state`)) return undefined;
      flip("raft.state", 0, STATE_COPY_BYTES);
      return "flipped bit in one copy of the state";
    case 1:
      if (!medium.has(`${directory}/raft.state`)) return undefined;
      for (const at of [0, STATE_COPY_BYTES]) {
        medium.overwrite(`${directory}/raft.state`, at, new Uint8Array(STATE_COPY_BYTES));
      }
      return "both copies of the state zeroed";
    case 2:
      if (segment === undefined) return undefined;
      medium.zeroBlock(`${directory}/${segment}`, 0);
      return "zeroed block in a segment";
    case 3: {
      if (last === undefined) return undefined;
      // A fence that is not durable can be lost in the next power failure, and the entries before
      // it then look torn.
      const end = lastFenceAt(medium.bytes(`${directory}/${last}`, "durable"));
      if (end === 0) return undefined;
      flip(last, 0, end);
      return "flipped bit in the last segment";
    }
    case 4:
      if (segment === undefined) return undefined;
      flip(segment, 0, Infinity);
      return "flipped bit in a segment";
    default: {
      if (segment === undefined) return undefined;
      const path = `${directory}/${segment}`;
      medium.resize(path, below(random, Math.max(1, medium.bytes(path).length)));
      return "truncated segment";
    }
  }
}
