import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { call } from "../api";
import type { Action, Workload } from "../model";
import { Badge, Command } from "./basics";

interface Result {
    succeeded: boolean;
    output: string;
}

/** The name and phase of a volume or VM, with its buttons. */
export function Heading({ workload, kind }: { workload: Workload; kind: string }): JSX.Element {
    const [chosen, setChosen] = useState<Action>();
    return (
        <div class="heading">
            <div>
                <p class="muted">
                    {kind} in {workload.namespace}
                </p>
                <h1>
                    {workload.name} <Badge text={workload.phase} />
                </h1>
            </div>
            <div class="buttons">
                {workload.actions.map((action) => (
                    <button type="button" key={action.label} onClick={() => setChosen(action)}>
                        {action.label}
                    </button>
                ))}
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
        setState(await call<Result>("POST", "run", action.command).catch((error: Error) => ({ succeeded: false, output: error.message })));
    };
    return (
        <dialog ref={dialog} onClose={onClose} aria-labelledby="action">
            <h2 id="action">
                {action.label}: {name}
            </h2>
            <p class="muted">This runs the command:</p>
            <Command text={action.command} />
            <div role="status">
                {state === "running" && <p>It runs, and continues if you close this.</p>}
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
                {!state && (
                    <button type="button" class="primary" onClick={run}>
                        Run
                    </button>
                )}
            </div>
        </dialog>
    );
}
