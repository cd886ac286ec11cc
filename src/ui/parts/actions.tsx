import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { needsAttention, stateOf, toneOf } from "../health";
import type { Action, Workload } from "../model";
import { Badge, Command, Message } from "./basics";
import { Confirmation } from "./dialog";

export function Buttons({ actions, name }: { actions: Action[]; name?: string }): JSX.Element {
    const [chosen, setChosen] = useState<Action>();
    return (
        <div>
            <div class="buttons">
                {actions.map((action) => (
                    <button type="button" key={action.label} disabled={Boolean(action.obstacle)} onClick={() => setChosen(action)}>
                        {action.label}
                    </button>
                ))}
            </div>
            {chosen && <Confirmation action={chosen} name={name} onClose={() => setChosen(undefined)} />}
        </div>
    );
}

/** The name and state of a volume or VM, with its buttons. */
export function Heading({ workload, kind }: { workload: Workload; kind: string }): JSX.Element {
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
            <Buttons actions={workload.actions} name={workload.name} />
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
        </div>
    );
}
