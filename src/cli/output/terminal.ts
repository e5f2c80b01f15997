import { styleText } from "node:util";
import { printable } from "#base";
import type { Observer } from "#base";
import type { Host } from "../host.ts";
import { sizeInWords } from "./words.ts";

/**
 * Standard error: text for people, or JSON lines for programs. All messages of commands are written here, with
 * unprintable characters escaped, so that quoted text cannot control the terminal or add lines.
 */
export class Terminal {
  readonly #stderr: Host["stderr"];
  /** Whether to colour messages: true if stderr is a terminal and `NO_COLOR` (https://no-color.org) is not set. */
  readonly #hasColour: boolean;
  /** The current progress line. It is cleared before each message, which would otherwise be appended to it. */
  #progress: ProgressLine | undefined;

  constructor({ stderr, env }: Pick<Host, "stderr" | "env">) {
    this.#stderr = stderr;
    this.#hasColour = stderr.isTTY === true && (env["NO_COLOR"] ?? "") === "";
  }

  /** Writes one line without a prefix. */
  line(text: string): void {
    this.#progress?.clear();
    this.#stderr.write(`${printable(text)}\n`);
  }

  json(value: unknown): void {
    this.line(JSON.stringify(value));
  }

  /** Writes each text as a line that begins with `proglog: `. */
  say(...lines: readonly string[]): void {
    for (const text of lines) this.line(`proglog: ${text}`);
  }

  /** Like `say`, in yellow. */
  warn(...lines: readonly string[]): void {
    this.#inColour("yellow", lines);
  }

  /** Like `say`, in red, for errors. */
  complain(...lines: readonly string[]): void {
    this.#inColour("red", lines);
  }

  #inColour(colour: "yellow" | "red", lines: readonly string[]): void {
    this.#progress?.clear();
    for (const text of lines) {
      const shown = printable(text);
      this.#stderr.write(`proglog: ${this.#hasColour ? styleText(colour, shown) : shown}\n`);
    }
  }

  progress(): ProgressLine {
    return (this.#progress = new ProgressLine(this.#stderr));
  }

  /** Prints log events of the levels `warn` and `error`. */
  observer(json: boolean): Observer {
    return {
      log: (level, event, fields = {}) => {
        if (level === "debug" || level === "info") return;
        if (json) {
          this.json({ level, time: Date.now(), event, ...fields });
          return;
        }
        const facts = Object.entries(fields)
          .filter(([, value]) => value !== undefined)
          .map(([name, value]) => ` ${name}=${quoted(String(value))}`);
        this.say(`${level} ${event}${facts.join("")}`);
      },
      count: () => undefined,
      gauge: () => undefined,
      measure: () => undefined,
    };
  }
}

/** Adds quotes if the value has spaces or special characters. */
export function quoted(value: string): string {
  return /^[\w.:/@+-]+$/.test(value) ? value : JSON.stringify(value);
}

/** A progress line that is overwritten. Nothing is written unless standard error is a terminal. */
export class ProgressLine {
  readonly #stderr: Host["stderr"];
  /** Standard error is a terminal. */
  readonly isShown: boolean;
  #shownAt = 0;
  #hasLine = false;

  constructor(stderr: Host["stderr"]) {
    this.#stderr = stderr;
    this.isShown = stderr.isTTY === true;
  }

  /** Updates the progress line, at most ten times per second. `text` is not called for an update that is skipped. */
  show(text: () => string): void {
    if (!this.isShown || performance.now() - this.#shownAt < 100) return;
    // Skip this update if earlier output is still queued, so that stale updates do not pile up while the terminal is
    // paused.
    if (this.#stderr.writableLength > 0) return;
    this.#shownAt = performance.now();
    this.#hasLine = true;
    this.#stderr.write(`\r\u001b[K${text()}`);
  }

  /** Removes the line. */
  clear(): void {
    if (this.#hasLine) this.#stderr.write("\r\u001b[K");
    this.#hasLine = false;
  }
}

/** Keeps the whole progress line within 60 columns, because a line that wraps cannot be overwritten. */
const BAR_CHARS = 20;

/** `[#####---------------]  25 %  1.2 GiB  96.0 MiB/s`. `fraction` is from 0 to 1. */
export function progressBar(fraction: number, doneBytes: number, elapsedMs: number): string {
  const done = Math.min(fraction, 1) || 0;
  const bar = "#".repeat(Math.floor(done * BAR_CHARS)).padEnd(BAR_CHARS, "-");
  const percent = String(Math.floor(100 * done)).padStart(3);
  const rate = sizeInWords(Math.round((1000 * doneBytes) / Math.max(elapsedMs, 1)));
  return `[${bar}] ${percent} %  ${sizeInWords(doneBytes)}  ${rate}/s`;
}
