import type { ComponentChildren, VNode } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { printable } from "#base";
import { ProglogError } from "#clients/browser";
import { useAction } from "../state/poll.ts";
import { Button, TextField } from "./controls.tsx";
import { Notice, sentence } from "./surfaces.tsx";
import { toast } from "./toast.tsx";

export interface FormDialogProps {
  readonly title: string;
  /** The text of the button that submits. */
  readonly action: string;
  readonly isDangerous?: boolean;
  readonly canSubmit?: boolean;
  /** If given, a second dialog asks before `onSubmit`. Cancelling it returns to the form. */
  readonly confirmation?: Confirmation | undefined;
  /** The dialog closes when this resolves, and shows the error if it rejects. */
  readonly onSubmit: (signal: AbortSignal) => Promise<void>;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}

export type Confirmation = Pick<FormDialogProps, "title" | "action" | "children"> & {
  readonly name: string;
};

/** A modal form, open while it is rendered. The browser keeps the focus inside, and returns it. */
export function FormDialog(props: FormDialogProps): VNode {
  const { title, action, isDangerous = false, canSubmit = true, onSubmit, onClose } = props;
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  const [asked, ask] = useState<Confirmation>();
  const { isBusy, error, run } = useAction();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const close = (): void => dialog.current?.close();
  // Closing the dialog does not take back a request that was sent.
  const report = (caught: unknown): never => {
    if (dialog.current?.open !== true) toast(sentence(ProglogError.from(caught).message), "error");
    throw caught;
  };
  const start = (): void => run((signal) => onSubmit(signal).then(close, report));
  const submit = (event: Event): void => {
    event.preventDefault();
    if (!canSubmit) return;
    if (props.confirmation === undefined) start();
    else ask(props.confirmation);
  };
  return (
    <>
      <dialog ref={dialog} aria-labelledby={id} onClose={onClose}>
        <form onSubmit={submit} aria-busy={isBusy}>
          <h2 id={id}>{title}</h2>
          <div class="dialog-body">
            {props.children}
            {error && <Notice tone="danger">{sentence(error.message)}</Notice>}
          </div>
          <div class="dialog-footer">
            <Button onClick={close}>{isBusy ? "Close" : "Cancel"}</Button>
            <Button submit kind={isDangerous ? "danger" : "primary"} disabled={!canSubmit}>
              {action}
            </Button>
          </div>
        </form>
      </dialog>
      {asked && (
        <ConfirmDialog
          {...asked}
          onSubmit={() => Promise.resolve().then(start)}
          onClose={() => ask(undefined)}
        />
      )}
    </>
  );
}

/** A deletion that a person confirms by typing the name. The children say what is lost. */
export function ConfirmDialog(props: FormDialogProps & { readonly name: string }): VNode {
  const [typed, setTyped] = useState("");
  const name = printable(props.name);
  const label = (
    <>
      Type <code class="literal">{name}</code> to confirm
    </>
  );
  return (
    <FormDialog {...props} isDangerous canSubmit={typed === name}>
      <p>{props.children}</p>
      <TextField label={label} value={typed} onChange={setTyped} />
    </FormDialog>
  );
}
