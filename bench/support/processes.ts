import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";

let ticksPerSecond: number | undefined;

/** The processor time of a process in seconds, in user and kernel mode, for all threads. */
export function cpuSeconds(pid: number): number {
  return secondsOf(statusFields(pid).slice(11, 13));
}

/** The processor time of the main thread alone, which runs the event loop. */
export function mainThreadSeconds(pid: number): number {
  return threadSeconds(pid, pid);
}

function threadSeconds(pid: number, thread: number): number {
  const [nanoseconds] = readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "latin1").split(" ");
  return Number(nanoseconds) / 1e9;
}

/** The CPU time of a JVM's compiler threads; 0 for other programs. */
export function jitSeconds(pid: number): number {
  return liveThreadsSeconds(pid, /^C[12] Compiler/);
}

/** The CPU time of the threads whose name matches. Unlike `cpuSeconds`, it counts nanoseconds, but omits threads that have exited. */
export function liveThreadsSeconds(pid: number, names: RegExp = /^/): number {
  let seconds = 0;
  for (const thread of readdirSync(`/proc/${pid}/task`).map(Number)) {
    try {
      const name = readFileSync(`/proc/${pid}/task/${thread}/comm`, "latin1");
      if (names.test(name)) seconds += threadSeconds(pid, thread);
    } catch {
      // The thread has just exited.
    }
  }
  return seconds;
}

/** What all threads of a process have read so far, from files and sockets. */
export function readBytes(pid: number): number {
  return Number(/^rchar: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, "latin1"))?.[1]);
}

/** The bytes that a process has caused to be written to disks, in whole pages. */
export function diskWrittenBytes(pid: number): number {
  return Number(/^write_bytes: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, "latin1"))?.[1]);
}

/** The processor time of a process and of the processes that it has started, also those that have ended. */
export function familyCpuSeconds(pid: number): number {
  let seconds = 0;
  for (const other of readdirSync("/proc").map(Number).filter(Number.isInteger)) {
    try {
      const fields = statusFields(other);
      if (other === pid || Number(fields[1]) === pid) seconds += secondsOf(fields.slice(11, 15));
    } catch {
      // The process has just ended.
    }
  }
  return seconds;
}

/** The fields of proc_pid_stat(5) after the name, which is in parentheses and may contain any characters. */
function statusFields(pid: number): string[] {
  const stat = readFileSync(`/proc/${pid}/stat`, "latin1");
  return stat.slice(stat.lastIndexOf(")") + 2).split(" ");
}

function secondsOf(ticks: readonly string[]): number {
  ticksPerSecond ??= Number(execFileSync("getconf", ["CLK_TCK"], { encoding: "latin1" }));
  return ticks.reduce((sum, each) => sum + Number(each), 0) / ticksPerSecond;
}

/** The resident memory of a process in MB. */
export function residentMB(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, "latin1");
  const kilobytes = /^VmRSS:\s+(\d+) kB$/m.exec(status)?.[1];
  if (kilobytes === undefined) throw new Error(`process ${pid} has no memory`);
  return (Number(kilobytes) * 1024) / 1e6;
}
