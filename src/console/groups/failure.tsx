/** The row of a record that has failed: a stuck one, or a dead letter. */
import type { ComponentChildren, VNode } from "preact";
import { printable, printableLines } from "../../base/index.ts";
import { type GroupTopic, textOf } from "../../browser/index.ts";
import * as limits from "../limits.ts";
import type { TopicPermissions } from "../state/session.ts";

export interface FailuresProps {
  readonly group: string;
  readonly topic: GroupTopic;
  /** For the topic, and for that of its dead letters. */
  readonly may: ReadonlyMap<string, TopicPermissions>;
  /** Follows the title, if the group has several topics. */
  readonly suffix: string;
}

/** The beginning of a key or value as one line. */
export function previewOf(bytes: Uint8Array | null): string | null {
  if (bytes === null) return null;
  const text = printable(textOf(bytes.subarray(0, limits.previewBytes)));
  return bytes.length > limits.previewBytes ? `${text}…` : text;
}

export interface FailureProps {
  /** The key of the record, or else its place. */
  readonly title: string;
  /** Undefined if the client may not read the record. */
  readonly href: string | undefined;
  readonly facts: string;
  readonly error: string;
  readonly value?: string | null;
  readonly children?: ComponentChildren;
}

export function Failure({ title, href, facts, error, value, children }: FailureProps): VNode {
  return (
    <li class="failure">
      <div class="failure-record">
        {href === undefined ? (
          <span class="name truncated">{title}</span>
        ) : (
          <a class="name truncated" href={href} title="Show the record">
            {title}
          </a>
        )}
        <p class="faint">{facts}</p>
      </div>
      <div class="failure-cause mono">
        <p class="failure-error">{printableLines(error) || "No error was reported."}</p>
        {value && <p class="faint truncated">{value}</p>}
      </div>
      {children}
    </li>
  );
}
