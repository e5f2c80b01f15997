import { callsOf, type Disk } from "../../src/storage/log/index.ts";
import { diskError } from "./faults.ts";

interface Held {
  path: string;
  handles: number;
  isDeleted: boolean;
}

/**
 * Enforces the rules of Windows for open files, as Node 20 meets them. No rename replaces an open
 * file. A deleted file keeps its name until it is closed, and every use of that name fails
 * meanwhile. Wine enforces only the first rule.
 */
export function withWindowsRules(below: Disk): Disk {
  const held = new Set<Held>();
  const heldAt = (path: string): Held | undefined => [...held].find((each) => each.path === path);
  const usable = (path: string, call: string): Held | undefined => {
    if (heldAt(path)?.isDeleted === true) throw diskError("EPERM", call, path);
    return heldAt(path);
  };
  return {
    async open(path, mode) {
      usable(path, "open");
      const file = await below.open(path, mode);
      const entry = heldAt(path) ?? { path, handles: 0, isDeleted: false };
      held.add(entry);
      entry.handles++;
      let closed: Promise<void> | undefined;
      const close = async (): Promise<void> => {
        await file.close();
        if (--entry.handles > 0) return;
        if (entry.isDeleted) await below.unlink(entry.path);
        held.delete(entry);
      };
      return { ...callsOf(file), close: () => (closed ??= close()) };
    },
    async rename(from, to) {
      const moved = usable(from, "rename");
      if (heldAt(to) !== undefined) throw diskError("EPERM", "rename", from);
      await below.rename(from, to);
      if (moved !== undefined) moved.path = to;
    },
    async unlink(path) {
      const entry = usable(path, "unlink");
      if (entry === undefined) await below.unlink(path);
      else entry.isDeleted = true;
    },
    list: (directory) => below.list(directory),
    makeDirectory: (directory) => below.makeDirectory(directory),
    syncDirectory: (directory) => below.syncDirectory(directory),
    free: (directory) => below.free(directory),
  };
}
