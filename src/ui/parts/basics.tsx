import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { ago, sentence, words } from "../format";
import type { Tone } from "../health";

const PAGE_ROWS = 100;

const remembered = new Map<string, unknown>();

/** A state that is still there when the user returns to this view. */
export function useRemembered<T>(name: string, initial: T): [T, (value: T) => void] {
    const [key] = useState(`${location.hash} ${name}`);
    const [value, setValue] = useState((remembered.get(key) ?? initial) as T);
    const change = (next: T): void => {
        remembered.set(key, next);
        setValue(next);
    };
    return [value, change];
}

export const linkTo = (kind: "volumes" | "vms" | "nodes", id: string): string => `#/${kind}/${id}`;

export function Badge({ text, tone = "warn" }: { text: string; tone?: Tone }): JSX.Element {
    return <span class={`badge ${tone}`}>{words(text)}</span>;
}

/** A browser would also break the line after the dashes of an option. */
function Code({ text }: { text: string }): JSX.Element {
    return <code>{text.split(/( )/).map((word, index) => (word.startsWith("-") ? <span key={`${index}`}>{word}</span> : word))}</code>;
}

/** Shows the commands that a message quotes as code. */
export function Message({ text }: { text: string }): JSX.Element {
    const parts = sentence(text).split("`");
    return <>{parts.map((part, index) => (index % 2 ? <Code key={part} text={part} /> : part))}</>;
}

export function Command({ text }: { text: string }): JSX.Element {
    const [copied, setCopied] = useState("");
    const copy = (): Promise<void> => navigator.clipboard.writeText(text).then(() => setCopied(text));
    return (
        <span class="command">
            <Code text={text} />
            <button type="button" class="quiet" onClick={copy} aria-label={`Copy ${text}`}>
                {copied === text ? "Copied" : "Copy"}
            </button>
        </span>
    );
}

export function Section({ title, children }: { title: string; children: ComponentChildren }): JSX.Element {
    return (
        <section>
            <h2>{title}</h2>
            {children}
        </section>
    );
}

export function Empty({ children }: { children: ComponentChildren }): JSX.Element {
    return <p class="empty">{children}</p>;
}

export function Time({ time }: { time: string }): JSX.Element {
    return (
        <time dateTime={time} title={new Date(time).toLocaleString()}>
            {ago(time)}
        </time>
    );
}

interface TableProps<T> {
    rows: T[];
    keyOf: (row: T, index: number) => string;
    columns: Record<string, (row: T) => ComponentChildren>;
}

/** Shows a hundred rows at first, so that thousands do not slow the page. */
export function Table<T>({ rows, keyOf, columns }: TableProps<T>): JSX.Element {
    const [shown, setShown] = useRemembered(Object.keys(columns).join(), PAGE_ROWS);
    return (
        <div class="card table">
            <table>
                <thead>
                    <tr>
                        {Object.keys(columns).map((title) => (
                            <th key={title}>{title}</th>
                        ))}
                    </tr>
                </thead>
                <tbody>
                    {rows.slice(0, shown).map((row, index) => (
                        <tr key={keyOf(row, index)}>
                            {Object.entries(columns).map(([title, cell]) => (
                                <td key={title}>{cell(row)}</td>
                            ))}
                        </tr>
                    ))}
                </tbody>
            </table>
            {rows.length > shown && (
                <button type="button" class="quiet more" onClick={() => setShown(shown + PAGE_ROWS)}>
                    Show more ({(rows.length - shown).toLocaleString("en")} left)
                </button>
            )}
        </div>
    );
}
