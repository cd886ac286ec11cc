import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { call, usePolled } from "../api";
import type { Action } from "../model";
import { Badge, Command } from "./basics";

const EFFECTS: Record<string, string> = {
    "Take a snapshot": "The volume stays in use.",
    "Switch over": "The primary and a secondary swap their roles. I/O pauses briefly.",
    Stop: "The guest is asked to shut down, and is powered off after its shutdownTimeout.",
    Migrate: "The guest moves to another node of its disks, and keeps running.",
    Grow: "A volume can never shrink again.",
    Restore: "The original stays as it is.",
    "Start a cloud image": "The image's default user gets the key.",
    "Import a VM": "The VM stays off until you start it. Power the original off first.",
};

/** The field whose value is uploaded. */
const FILE = "FILE";

interface Result {
    succeeded: boolean;
    output: string;
}

const quoted = (word: string): string => (/^[\w./:=-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

const filled = (command: string, values: Record<string, string>): string =>
    command.replace(/(?<=[ =])[A-Z-]+(?= |$)/g, (name) => (values[name]?.trim() ? quoted(values[name].trim()) : name));

/** Asks for an action's input, shows its command, and then its result. */
export function Confirmation({ action, name, onClose }: { action: Action; name?: string; onClose: () => void }): JSX.Element {
    const dialog = useRef<HTMLDialogElement>(null);
    const [values, setValues] = useState(Object.fromEntries(action.fields.map((field) => [field.name, field.default])));
    const [file, setFile] = useState<File>();
    const [state, setState] = useState<Result | "running">();
    const [key] = useState(() => crypto.randomUUID());
    useEffect(() => dialog.current?.showModal(), []);
    const change = (field: string, input: HTMLInputElement): void => {
        if (field === FILE) setFile(input.files?.[0]);
        setValues({ ...values, [field]: input.files?.[0]?.name ?? input.value });
        setState(undefined);
    };
    const run = async (event: Event): Promise<void> => {
        event.preventDefault();
        setState("running");
        dialog.current?.querySelector<HTMLElement>(".buttons button")?.focus();
        const result = call<Result>("POST", "run", { ...values, id: action.command, run: key }, file);
        setState(await result.catch((error: Error) => ({ succeeded: false, output: error.message })));
    };
    return (
        <dialog ref={dialog} onClose={onClose} aria-labelledby="action">
            <form onSubmit={run}>
                <h2 id="action">{[action.label, name].filter(Boolean).join(": ")}</h2>
                {action.fields.map((field) => (
                    <label key={field.name}>
                        {field.label}
                        <input
                            required
                            {...(field.name === FILE ? { type: "file" } : { type: "text", defaultValue: field.default })}
                            disabled={state === "running"}
                            onInput={(event) => change(field.name, event.currentTarget)}
                        />
                    </label>
                ))}
                <p class="muted">{EFFECTS[action.label.replace(/ to .*/, "")]} The command is:</p>
                <Command text={filled(action.command, values)} />
                <div role="status">
                    {state === "running" && <Running run={key} hasFile={Boolean(file)} />}
                    {typeof state === "object" && (
                        <>
                            <p>
                                <Badge text={state.succeeded ? "Done" : "Failed"} tone={state.succeeded ? "good" : "bad"} />
                            </p>
                            <pre>{state.output}</pre>
                        </>
                    )}
                </div>
                <div class="buttons">
                    <button type="button" onClick={() => dialog.current?.close()}>
                        {state ? "Close" : "Cancel"}
                    </button>
                    {/* It keeps its place, so that the second click of a double-click does not hit Close. */}
                    <button type="submit" class="primary" disabled={state !== undefined}>
                        Run
                    </button>
                </div>
            </form>
        </dialog>
    );
}

function Running({ run, hasFile }: { run: string; hasFile: boolean }): JSX.Element {
    const { value: progress } = usePolled<string>("progress", run, 500);
    return (
        <>
            <p>Running. Closing this dialog does not stop it.{hasFile && " Keep the page open for the upload."}</p>
            <pre aria-live="off">{progress}</pre>
        </>
    );
}
