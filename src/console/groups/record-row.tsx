/** The row component shared by the lists of unfinished records and dead letters. */
import type { ComponentChildren, VNode } from "preact";
import { printable, printableLines } from "#base";
import { type GroupTopic, textOf } from "#clients/browser";
import * as limits from "../limits.ts";
import type { TopicPermissions } from "../state/session.ts";
import type { Control } from "./group-dialogs.tsx";

export interface ListProps {
  readonly group: string;
  readonly topic: GroupTopic;
  /** The client's permissions on the topic and on its dead-letter topic. */
  readonly may: ReadonlyMap<string, TopicPermissions>;
  /** Text that follows the list's title, to tell the lists apart if the group reads several topics. */
  readonly suffix: string;
  /** Opens the dialog that confirms a change. */
  readonly confirm: (control: Control) => void;
}

/** The beginning of a key or value as one line. */
export function previewOf(bytes: Uint8Array | null): string | null {
  if (bytes === null) return null;
  const text = printable(textOf(bytes.subarray(0, limits.previewBytes)));
  return bytes.length > limits.previewBytes ? `${text}…` : text;
}

interface RecordRowProps {
  /** The key of the record, or its position if no key is available. */
  readonly title: string;
  /** Undefined if the client may not read the record. */
  readonly href: string | undefined;
  readonly facts: string;
  readonly time?: string;
  /** Undefined if the record is not failing. */
  readonly error: string | undefined;
  readonly detail: string | null;
  readonly children?: ComponentChildren;
}

export function RecordRow({
  title,
  href,
  facts,
  time,
  error,
  detail,
  children,
}: RecordRowProps): VNode {
  return (
    <li class="group-record">
      <div class="group-record-name">
        {href === undefined ? (
          <span class="name truncated">{title}</span>
        ) : (
          <a class="name truncated" href={href} title="Show the record">
            {title}
          </a>
        )}
        {time && <p class="muted">{time}</p>}
        <p class="faint">{facts}</p>
      </div>
      <div class="group-record-cause mono">
        {error !== undefined && (
          <p class="group-record-error">{printableLines(error) || "No error was reported."}</p>
        )}
        {detail && <p class="faint truncated">{detail}</p>}
      </div>
      <div class="actions">{children}</div>
    </li>
  );
}
