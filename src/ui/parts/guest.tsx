import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { openSocket } from "../api";
import type { Vm } from "../model";
import { Message } from "./basics";

type Channel = "screen" | "console";

/** A session that ends this soon, and without data, is repeated, because QEMU may be starting. Another user may have taken a later one. */
const START_MILLISECONDS = 10000;
const RETRY_MILLISECONDS = 2000;

/** Draws a session into the element, and returns the function that ends it. The libraries load only when they are needed. */
const VIEWERS: Record<Channel, (element: HTMLElement, open: () => WebSocket) => Promise<() => void>> = {
    async screen(element, open) {
        const { default: Rfb } = await import("@novnc/novnc");
        const rfb = new Rfb(element, open());
        rfb.scaleViewport = true;
        rfb.background = "black";
        rfb.addEventListener("connect", () => rfb.focus());
        return () => rfb.disconnect();
    },
    async console(element, open) {
        const { Terminal } = await import("@xterm/xterm");

        // A guest's output must not offer links.
        const terminal = new Terminal({ cols: 100, rows: 28, fontSize: 14, linkHandler: { activate: () => {} } });
        const socket = open();
        terminal.open(element);
        socket.addEventListener("open", () => terminal.focus());
        terminal.onData((text) => socket.readyState === WebSocket.OPEN && socket.send(new TextEncoder().encode(text)));
        socket.addEventListener("message", (message) => terminal.write(new Uint8Array(message.data)));
        return () => {
            socket.close();
            terminal.dispose();
        };
    },
};

/** It connects only on request, because a new console ends that of another user. */
export function Guest({ vm }: { vm: Vm }): JSX.Element {
    const [session, setSession] = useState<{ channel: Channel }>();
    const [ending, setEnding] = useState<string>();
    const buttons = useRef<HTMLDivElement>(null);
    const frame = useRef<HTMLDivElement>(null);

    // It connects again when the VM has moved.
    useEffect(() => {
        if (!session || !frame.current || !vm.node) return;
        let isActive = true;
        setEnding(undefined);
        const opened = VIEWERS[session.channel](frame.current, () => {
            const socket = openSocket(session.channel, vm.id);
            let repeatsUntil = Date.now() + START_MILLISECONDS;
            socket.addEventListener("message", () => {
                repeatsUntil = 0;
            });
            socket.addEventListener("close", ({ reason }) => {
                if (isActive) setEnding(reason || "the connection has ended");
                if (Date.now() < repeatsUntil) setTimeout(() => isActive && setSession({ ...session }), RETRY_MILLISECONDS);
            });
            return socket;
        });
        return () => {
            isActive = false;
            void opened.then((end) => end());
        };
    }, [session, vm.id, vm.node]);

    const leave = (event: KeyboardEvent): void => {
        if (event.ctrlKey && (event.key === "]" || event.code === "BracketRight")) {
            event.stopPropagation();
            event.preventDefault();
            setSession(undefined);
            buttons.current?.querySelector("button")?.focus();
        }
    };
    return (
        <>
            <div class="buttons" ref={buttons}>
                <button type="button" onClick={() => setSession({ channel: "console" })}>
                    Open the console
                </button>
                <button type="button" disabled={!vm.hasScreen} onClick={() => setSession({ channel: "screen" })}>
                    Open the screen
                </button>
                <span class="muted" role="status">
                    {session && ending ? <Message text={ending} /> : session && "Press Ctrl-] to disconnect."}
                    {!session && !vm.hasScreen && "A screen needs spec.hardwareVersion 2."}
                </span>
            </div>
            {session && <div key={session.channel} class={`guest ${session.channel}`} ref={frame} onKeyDownCapture={leave} />}
        </>
    );
}
