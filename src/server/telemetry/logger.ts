import { createRequire } from "node:module";
import type * as Pino from "pino";
import type { Fields, LogLevel } from "#base";
import { LineWriter } from "./line-writer.ts";
import type { LineSink } from "./line-writer.ts";
import { redacted } from "./redact.ts";

const require = createRequire(import.meta.url);

export interface LoggerOptions {
  readonly sink: LineSink;
  readonly level: LogLevel;
  /** `json`: one object per line. `text`: for people. */
  readonly format: "json" | "text";
  /** Called with the number of lines that were lost. */
  readonly onDropped: (lines: number) => void;
}

/** Writes one line per event to the sink. */
export class Logger {
  readonly #pino: Pino.Logger;
  readonly #writer: LineWriter;

  constructor(options: LoggerOptions) {
    // Loaded lazily, because an embedded server does not log by default.
    const { pino } = require("pino") as typeof Pino;
    const { level, format, onDropped } = options;
    const writer = new LineWriter(options.sink, onDropped);
    const write = format === "json" ? writer.write : (line: string) => writer.write(asText(line));
    this.#writer = writer;
    this.#pino = pino(
      {
        level,
        // Omit the process id and host name, because the log collector adds the source.
        base: null,
        messageKey: "event",
        timestamp: pino.stdTimeFunctions.isoTime,
        formatters: { level: (label) => ({ level: label }) },
      },
      { write },
    );
  }

  /** Whether a line of this level is written at all. */
  isEnabled(level: LogLevel): boolean {
    return this.#pino.isLevelEnabled(level);
  }

  log(level: LogLevel, event: string, fields: Fields = {}): void {
    if (!this.isEnabled(level)) return;
    this.#pino[level](redacted(fields), event);
    // Flush immediately, because the process may exit before the next event loop turn.
    if (level === "error") this.flush();
  }

  flush(): void {
    this.#writer.flush();
  }
}

/** The fixed fields of a line; the others belong to the event. */
const FRAME: ReadonlySet<string> = new Set(["level", "time", "event"]);

/** Formats a JSON log line as text, such as `proglog: warn log.torn-tail-cut bytes=17`. */
function asText(line: string): string {
  const fields = JSON.parse(line) as Record<string, string | number | boolean>;
  const facts = Object.entries(fields)
    .filter(([name]) => !FRAME.has(name))
    .map(([name, value]) => ` ${name}=${quoted(String(value))}`);
  return `proglog: ${String(fields["level"])} ${String(fields["event"])}${facts.join("")}\n`;
}

function quoted(value: string): string {
  return /^[\w.:/@+-]+$/.test(value) ? value : JSON.stringify(value);
}
