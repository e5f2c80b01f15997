import { spawnSync, type ChildProcess } from "node:child_process";

/**
 * Kills a process and its descendants, and closes its pipes. SIGTERM is not enough, because the code
 * under test can handle it. A process group is not enough either, because some programs leave theirs.
 */
export function killTree(child: ChildProcess): void {
  const { pid } = child;
  // After the exit, the id can belong to another process.
  if (pid !== undefined && child.exitCode === null && child.signalCode === null) {
    if (process.platform === "win32") {
      spawnSync("taskkill", ["/pid", String(pid), "/t", "/f"]);
    } else {
      // A stopped process starts no further program while its descendants are listed.
      child.kill("SIGSTOP");
      for (const descendant of descendantsOf(pid)) kill(descendant);
    }
    child.kill("SIGKILL");
  }
  // An orphan that has inherited a pipe would delay the `close` event forever.
  for (const pipe of child.stdio) pipe?.destroy();
}

function descendantsOf(root: number): number[] {
  const { stdout, error } = spawnSync("ps", ["-A", "-o", "pid=", "-o", "ppid="], {
    encoding: "utf8",
  });
  if (error !== undefined) {
    process.stderr.write(`Programs that tests started may still run: ${error.message}\n`);
    return [];
  }
  const rows = [...stdout.matchAll(/(\d+) +(\d+)/g)];
  const tree = new Set([root]);
  // The iterator of a set also visits the values that are added meanwhile.
  for (const member of tree) {
    for (const [, pid, parent] of rows) if (Number(parent) === member) tree.add(Number(pid));
  }
  return [...tree].slice(1);
}

function kill(pid: number): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch {
    // The process has exited since it was listed.
  }
}
