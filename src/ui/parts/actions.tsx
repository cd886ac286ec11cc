import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { call } from "../api";
import { needsAttention, stateOf, toneOf } from "../health";
import type { Action, Workload } from "../model";
import { Badge, Command, Message } from "./basics";

const EFFECTS: Record<string, string> = {
    "Take a snapshot": "The volume stays in use.",
    "Switch over": "The primary and a secondary swap their roles. I/O pauses briefly.",
    Stop: "The guest is asked to shut down, and is powered off after its shutdownTimeout.",
    Migrate: "The guest moves to another node of its disks, and keeps running.",
};

interface Result {
    succeeded: boolean;
    output: string;
}

/** The name and state of a volume or VM, with its buttons. */
export function Heading({ workload, kind }: { workload: Workload; kind: string }): JSX.Element {
    const [chosen, setChosen] = useState<Action>();
    return (
        <div class="heading">
            <div>
                <p class="muted">
                    {kind} in {workload.namespace}
                </p>
                <h1>
                    {workload.name} <Badge text={stateOf(workload)} tone={toneOf(workload)} />
                </h1>
            </div>
            <div class="buttons">
                {workload.actions.map((action) => (
                    <button type="button" key={action.label} disabled={Boolean(action.obstacle)} onClick={() => setChosen(action)}>
                        {action.label}
                    </button>
                ))}
            </div>
            <div class="state">
                {[workload.message, ...workload.warnings].filter(Boolean).map((text) => (
                    <p key={text}>
                        <Message text={text} />
                    </p>
                ))}
                {workload.actions
                    .filter((action) => action.obstacle)
                    .map(({ label, obstacle }) => (
                        <p key={label} class="muted">
                            <Message text={`“${label}” is not available: ${obstacle}`} />
                        </p>
                    ))}
                {needsAttention(workload) && <Command text={workload.next} />}
            </div>
            {chosen && <Confirmation action={chosen} name={workload.name} onClose={() => setChosen(undefined)} />}
        </div>
    );
}

function Confirmation({ action, name, onClose }: { action: Action; name: string; onClose: () => void }): JSX.Element {
    const dialog = useRef<HTMLDialogElement>(null);
    const [state, setState] = useState<Result | "running">();
    useEffect(() => dialog.current?.showModal(), []);
    const run = async (): Promise<void> => {
        setState("running");
        dialog.current?.querySelector<HTMLElement>(".buttons button")?.focus();
        setState(await call<Result>("POST", "run", action.command).catch((error: Error) => ({ succeeded: false, output: error.message })));
    };
    return (
        <dialog ref={dialog} onClose={onClose} aria-labelledby="action">
            <h2 id="action">
                {action.label}: {name}
            </h2>
            <p class="muted">{EFFECTS[action.label.replace(/ to .*/, "")]} The command is:</p>
            <Command text={action.command} />
            <div role="status">
                {state === "running" && <p>Running. Closing this dialog does not stop it.</p>}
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
                <button type="button" class="primary" disabled={state !== undefined} onClick={run}>
                    Run
                </button>
            </div>
        </dialog>
    );
}
