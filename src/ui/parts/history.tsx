import type { JSX } from "preact";
import { type Polled, usePolled } from "../api";
import { words } from "../format";
import type { History } from "../model";
import { Empty, Message, Section, Table, Time } from "./basics";

const HISTORY_MILLISECONDS = 4000;

export const useHistory = (name: "history" | "vm-history", id: string): Polled<History> => usePolled(name, id, HISTORY_MILLISECONDS);

/** Says why a part of the history is absent. */
export function Missing({ history: { value, error } }: { history: Polled<History> }): JSX.Element {
    return <Empty>{error ? <Message text={error} /> : value ? "You may not read them." : "Loading…"}</Empty>;
}

export function Events({ history }: { history: Polled<History> }): JSX.Element {
    const events = history.value?.events;
    return (
        <Section title="Events">
            {!events ? (
                <Missing history={history} />
            ) : events.length === 0 ? (
                <Empty>It has no recent ones.</Empty>
            ) : (
                <Table
                    rows={events.toReversed()}
                    keyOf={(_, index) => `${index}`}
                    columns={{
                        When: (event) => <Time time={event.time} />,
                        Reason: (event) => <span class={`dot ${event.isWarning ? "warn" : "idle"}`}>{words(event.reason)}</span>,
                        Message: (event) => <Message text={event.message} />,
                    }}
                />
            )}
        </Section>
    );
}
