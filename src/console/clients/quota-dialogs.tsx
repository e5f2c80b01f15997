/** The dialogs for setting and deleting a quota. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import {
  invalid,
  isSameQuotaEntity,
  parseSize,
  printable,
  quotaEntityOf,
  quotaEntityText,
  sizeAmbiguity,
} from "#base";
import type { ClientQuota, QuotaEntity } from "#base";
import { BYTE_UNITS, Field, FormDialog, TextField, toast, VERBATIM } from "../kit/index.ts";
import { log } from "../state/server.ts";

interface DialogProps {
  readonly entity: QuotaEntity;
  readonly onClose: () => void;
}

/** The user or the client id of a quota, as chosen in the form. */
interface Choice {
  readonly kind: "named" | "default" | "any";
  readonly name: string;
}

function choiceOf(name: string | undefined, isDefault: boolean | undefined): Choice {
  return { kind: isDefault ? "default" : name ? "named" : "any", name: name ?? "" };
}

/** A rate in the largest unit that represents it exactly. */
function textOf(bytes: number | undefined): string {
  if (bytes === undefined) return "";
  const [unit, size] = Object.entries(BYTE_UNITS).findLast(([, each]) => bytes % each === 0) ?? [
    "B",
    1,
  ];
  return `${bytes / size} ${unit}`;
}

/** An empty field deletes the rate. */
function rateOf(text: string): number | null {
  const size = text.trim().replace(/\/s$/, "");
  if (size === "") return null;
  const bytes = parseSize(size);
  if (bytes) return bytes;
  throw invalid(`"${size}" ${sizeAmbiguity(size) ?? "is not a positive size, such as 10 MiB"}`);
}

export function QuotaDialog(
  props: DialogProps & { readonly quotas: readonly ClientQuota[] },
): VNode {
  const { entity: first, quotas, onClose } = props;
  const [user, setUser] = useState(choiceOf(first.user, first.defaultUser));
  const [client, setClient] = useState(choiceOf(first.clientId, first.defaultClientId));
  const entity = quotaEntityOf({
    user: user.kind === "named" ? user.name : undefined,
    defaultUser: user.kind === "default",
    clientId: client.kind === "named" ? client.name : undefined,
    defaultClientId: client.kind === "default",
  });
  // Until the user types into a field, it shows the stored rate of the chosen entity, so saving keeps that rate.
  const stored = quotas.find((quota) => isSameQuotaEntity(quota, entity));
  const [typedProducer, setProducer] = useState<string>();
  const [typedConsumer, setConsumer] = useState<string>();
  const producer = typedProducer ?? textOf(stored?.producerByteRate);
  const consumer = typedConsumer ?? textOf(stored?.consumerByteRate);
  const save = async (signal: AbortSignal): Promise<void> => {
    const rates = { producerByteRate: rateOf(producer), consumerByteRate: rateOf(consumer) };
    await log.setQuota({ ...entity, ...rates, signal });
    toast(`The quota for ${printable(quotaEntityText(entity))} was saved.`);
  };
  const isComplete =
    [user, client].every(({ kind, name }) => kind !== "named" || name !== "") &&
    [user, client].some(({ kind }) => kind !== "any") &&
    (producer + consumer).trim() !== "";
  const rate = { placeholder: "Not set", hint: "Per server, such as 10 MiB." };
  return (
    <FormDialog
      title="Set a quota"
      action="Save quota"
      canSubmit={isComplete}
      onSubmit={save}
      onClose={onClose}
    >
      <Chooser label="User" choice={user} onChange={setUser} />
      <Chooser label="Client id" choice={client} onChange={setClient} />
      <div class="field-pair">
        <TextField {...rate} label="Produce per second" value={producer} onChange={setProducer} />
        <TextField {...rate} label="Consume per second" value={consumer} onChange={setConsumer} />
      </div>
    </FormDialog>
  );
}

function Chooser(props: {
  readonly label: string;
  readonly choice: Choice;
  readonly onChange: (choice: Choice) => void;
}): VNode {
  const { label, choice, onChange } = props;
  const noun = label.toLowerCase();
  return (
    <Field label={label}>
      {(control) => (
        <div class="row">
          <select
            {...control}
            value={choice.kind}
            onChange={({ currentTarget }) =>
              onChange({ ...choice, kind: currentTarget.value as Choice["kind"] })
            }
          >
            <option value="any">All {noun}s together</option>
            <option value="default">Each {noun} (default)</option>
            <option value="named">One {noun}</option>
          </select>
          {choice.kind === "named" && (
            <input
              {...VERBATIM}
              aria-label={`Name of the ${noun}`}
              value={choice.name}
              onInput={({ currentTarget }) => onChange({ ...choice, name: currentTarget.value })}
            />
          )}
        </div>
      )}
    </Field>
  );
}

export function DeleteQuotaDialog({ entity, onClose }: DialogProps): VNode {
  const owner = printable(quotaEntityText(entity));
  const remove = async (signal: AbortSignal): Promise<void> => {
    await log.deleteQuota({ ...quotaEntityOf(entity), signal });
    toast(`The quota for ${owner} was deleted.`);
  };
  return (
    <FormDialog
      title="Delete the quota?"
      action="Delete quota"
      isDangerous
      onSubmit={remove}
      onClose={onClose}
    >
      <p>The quota for {owner} will be deleted. A less specific quota may then apply.</p>
    </FormDialog>
  );
}
