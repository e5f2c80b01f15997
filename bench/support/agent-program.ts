import { spawn } from "node:child_process";
import { join } from "node:path";
import { execPath } from "node:process";

/** The folder of the package as built for this run: `bench/.data-<pid>/build` in the checkout. */
export const BUILD: string = join(import.meta.dirname, "..", "..");
export const ROOT: string = join(BUILD, "..", "..", "..");

export interface AgentProgram extends AsyncDisposable {
  readonly pid: number;
  /** From the start of the process to its ready line. */
  readonly readyMs: number;
}

/** The command line of the package in a folder. */
export function mainOf(folder: string = BUILD): string {
  return join(folder, "dist", "cli", "main.js");
}

/** Runs `proglog agent` on free ports, and resolves when it is ready. */
export async function startAgentProgram(dataDir: string, folder?: string): Promise<AgentProgram> {
  const flags = ["--data-dir", dataDir, "--rpc-port", "0", "--bind-addr", "127.0.0.1:0"];
  const begun = performance.now();
  const child = spawn(execPath, [mainOf(folder), "agent", ...flags], {
    stdio: ["ignore", "ignore", "pipe"],
  });
  const ended = new Promise((resolve) => child.once("close", resolve));
  await new Promise<void>((resolve, reject) => {
    let said = "";
    child.once("error", reject);
    child.once("exit", () => reject(new Error(`it ended before it was ready: ${said}`)));
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      said += text;
      if (/ ready: /.test(said)) resolve();
    });
  });
  return {
    pid: child.pid ?? 0,
    readyMs: performance.now() - begun,
    [Symbol.asyncDispose]: async () => {
      child.kill("SIGTERM");
      await ended;
    },
  };
}
