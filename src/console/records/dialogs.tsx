/** The forms that append a record, and that jump to an offset or a time. */
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { TopicInfo } from "#clients/browser";
import {
  Button,
  CopyButton,
  Field,
  formatCount,
  formatTime,
  FormDialog,
  Segmented,
  TextField,
  toast,
  VERBATIM,
} from "../kit/index.ts";
import { log } from "../state/server.ts";
import { curlOf } from "./curl.ts";
import { rootOf } from "./json.ts";
import { showView, type View } from "./view.ts";

interface PartitionSelectProps {
  readonly topic: TopicInfo;
  readonly value: number | undefined;
  /** The text of an additional choice, which selects no partition. */
  readonly none?: string;
  readonly onChange: (partition: number | undefined) => void;
  /** The attributes that give it a name. */
  readonly control: object;
}

export function PartitionSelect(props: PartitionSelectProps): VNode {
  const { topic, value, none, onChange, control } = props;
  const count = topic.partitions.length;
  const options = useMemo(
    () => Array.from({ length: count }, (_, at) => <option value={at}>Partition {at}</option>),
    [count],
  );
  return (
    <select
      {...control}
      value={value ?? ""}
      onChange={({ currentTarget }) =>
        onChange(currentTarget.value === "" ? undefined : Number(currentTarget.value))
      }
    >
      {none !== undefined && <option value="">{none}</option>}
      {options}
    </select>
  );
}

function PartitionField(props: Omit<PartitionSelectProps, "control">): VNode {
  return (
    <Field label="Partition">{(control) => <PartitionSelect {...props} control={control} />}</Field>
  );
}

interface DialogProps {
  readonly topic: TopicInfo;
  readonly view: View;
  readonly onClose: () => void;
}

export function JumpDialog({ topic, view, onClose }: DialogProps): VNode {
  const [kind, setKind] = useState<"offset" | "time">(
    view.anchor instanceof Date ? "time" : "offset",
  );
  const [partition = 0, setPartition] = useState(view.partition);
  const [offset, setOffset] = useState("");
  const [time, setTime] = useState(() =>
    formatTime(view.anchor instanceof Date ? view.anchor.getTime() : Date.now()).replace(" ", "T"),
  );
  const { lowest = 0, next = 0 } = topic.partitions[partition] ?? {};
  // The page shows offsets with commas, and people copy them.
  const digits = offset.replace(/[,\s]/g, "");
  const anchor =
    kind === "time" ? new Date(time) : /^\d{1,15}$/.test(digits) ? Number(digits) : NaN;
  const isValid = !Number.isNaN(Number(anchor));
  const jump = (): Promise<void> => {
    showView(
      topic.name,
      kind === "time" ? { ...view, anchor } : { ...view, anchor, partition, text: "" },
    );
    return Promise.resolve();
  };
  const range =
    next > lowest
      ? `From ${formatCount(lowest)} to ${formatCount(next - 1)}.`
      : "This partition has no records.";
  return (
    <FormDialog
      title="Jump to a record"
      action="Jump"
      canSubmit={isValid}
      onSubmit={jump}
      onClose={onClose}
    >
      <Segmented
        label="Jump to"
        options={{ offset: "Offset", time: "Time" }}
        value={kind}
        onChange={setKind}
      />
      {kind === "time" ? (
        <TextField
          label="Time"
          hint="When the record was appended, in the time zone of this browser."
          type="datetime-local"
          step={1}
          value={time}
          onChange={setTime}
        />
      ) : (
        <div class="field-pair">
          <PartitionField topic={topic} value={partition} onChange={setPartition} />
          <TextField
            label="Offset"
            hint={range}
            problem={isValid || digits === "" ? undefined : "An offset is a whole number."}
            autofocus
            inputMode="numeric"
            value={offset}
            onChange={setOffset}
          />
        </div>
      )}
    </FormDialog>
  );
}

interface TypedHeader {
  readonly id: number;
  readonly key: string;
  readonly value: string;
}

export function AppendDialog({ topic, view, onClose }: DialogProps): VNode {
  const [partition, setPartition] = useState(view.partition);
  const [key, setKey] = useState("");
  const [value, setValue] = useState("");
  const [kind, setKind] = useState<"value" | "tombstone">("value");
  const isTombstone = kind === "tombstone" && key !== "";
  const [headers, setHeaders] = useState<readonly TypedHeader[]>([]);
  const recordOf = (): Parameters<typeof curlOf>[0] => {
    const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
    return {
      key: key === "" ? null : bytes(key),
      value: isTombstone ? null : bytes(value),
      headers: headers
        .filter((each) => each.key + each.value !== "")
        .map((each) => ({ key: each.key, value: bytes(each.value) })),
    };
  };
  const append = async (signal: AbortSignal): Promise<void> => {
    const place =
      partition === undefined
        ? await log.topic(topic.name, { partition: "all" }).produce(recordOf(), { signal })
        : {
            partition,
            ...(await log.topic(topic.name, { partition }).produce(recordOf(), { signal })),
          };
    toast(`Appended to partition ${place.partition} at offset ${formatCount(place.offset)}.`);
  };
  const curl = (): string =>
    curlOf(recordOf(), {
      origin: location.origin,
      topic: topic.name,
      partition: partition ?? "all",
    });
  const headerInput = (
    header: TypedHeader,
    at: number,
    part: "key" | "value",
    title: string,
  ): VNode => (
    <input
      {...VERBATIM}
      class="mono"
      aria-label={`${title} of header ${at + 1}`}
      placeholder={title}
      value={header[part]}
      onInput={(event) =>
        setHeaders(headers.with(at, { ...header, [part]: event.currentTarget.value }))
      }
    />
  );
  return (
    <FormDialog
      title={`Append to ${topic.name}`}
      action="Append"
      onSubmit={append}
      onClose={onClose}
    >
      <div class="field-pair">
        <TextField label="Key" class="mono" placeholder="None" value={key} onChange={setKey} />
        <PartitionField
          topic={topic}
          none="Chosen by the key"
          value={partition}
          onChange={setPartition}
        />
      </div>
      {topic.compaction !== undefined && key !== "" && (
        <Segmented
          label="Kind of record"
          options={{ value: "Set the key", tombstone: "Delete the key" }}
          value={kind}
          onChange={setKind}
        />
      )}
      <Field label="Value" hint={isTombstone ? "A tombstone has no value." : jsonHintOf(value)}>
        {(control) => (
          <textarea
            {...control}
            {...VERBATIM}
            class="mono"
            rows={7}
            disabled={isTombstone}
            value={isTombstone ? "" : value}
            onInput={(event) => setValue(event.currentTarget.value)}
          />
        )}
      </Field>
      {headers.map((header, at) => (
        <div class="header-inputs" key={header.id}>
          {headerInput(header, at, "key", "Name")}
          {headerInput(header, at, "value", "Value")}
          <Button
            kind="quiet"
            icon="close"
            label={`Remove header ${at + 1}`}
            onClick={() => setHeaders(headers.toSpliced(at, 1))}
          />
        </div>
      ))}
      <div class="toolbar">
        <Button
          small
          icon="plus"
          onClick={() =>
            setHeaders([...headers, { id: (headers.at(-1)?.id ?? 0) + 1, key: "", value: "" }])
          }
        >
          Add header
        </Button>
        <span class="spacer" />
        <CopyButton icon="terminal" text={curl}>
          Copy as curl
        </CopyButton>
      </div>
    </FormDialog>
  );
}

function jsonHintOf(value: string): string {
  if (!/^\s*[{[]/.test(value)) return "Text or JSON. It is stored as you type it.";
  return rootOf(value)
    ? "This is valid JSON."
    : "This is not valid JSON. It can be appended as text.";
}
