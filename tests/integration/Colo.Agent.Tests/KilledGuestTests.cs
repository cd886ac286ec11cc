using System.Globalization;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Agent.Tests;

/// <summary>A guest is killed while its writes wait, and the next one starts on the same disk.</summary>
public class KilledGuestTests
{
    [Fact]
    public async Task Waiting_writes_of_a_killed_guest_are_never_written()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("killed");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x10, "0", "800k");

        // The record cannot be changed, so every write waits when the secondary is lost.
        string record = new VolumeRecordFile(pair.ArbiterDirectory, uid).Path;
        string good = await File.ReadAllTextAsync(record);
        await File.WriteAllTextAsync(record, "unreadable");
        await pair.B.KillAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Suspended, "the primary holds");
        await using (RunningTool first = BeginWrites(pair.A.GuestUri(uid), 0x11, blocks: 200))
        {
            await Eventually.TrueAsync(
                () => first.Output.Contains("sent", StringComparison.Ordinal), "the first guest waits for its writes");
        }

        await using RunningTool next = RunningTool.Start(
            "qemu-io", ["-f", "raw", "-c", "write -P 0x12 0 400k", "-c", "flush", pair.A.GuestUri(uid)]);
        await File.WriteAllTextAsync(record, good);
        (await next.WaitAsync()).EnsureSuccess().ShouldContain("wrote 409600");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);
        await ExpectWorkOfTheNextAsync();
        await pair.A.KillAsync();
        await pair.A.StartAsync();
        await ExpectWorkOfTheNextAsync();

        async Task ExpectWorkOfTheNextAsync()
        {
            await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x12, "0", "400k");
            await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x10, "400k", "400k");
        }
    }

    /// <summary>Sends writes of 4 KiB and waits for none. Says "sent" when the socket has taken all of them.</summary>
    private static RunningTool BeginWrites(string uri, byte pattern, int blocks) =>
        RunningTool.Start("/usr/bin/python3", ["-c", string.Create(
        CultureInfo.InvariantCulture,
        $"""
        import nbd, time
        h = nbd.NBD()
        h.connect_uri('{uri}')
        block = nbd.Buffer.from_bytearray(bytearray([{pattern}]) * 4096)
        for i in range({blocks}):
            h.aio_pwrite(block, i * 4096)
        while h.aio_get_direction() & nbd.AIO_DIRECTION_WRITE:
            h.poll(100)
        print('sent', flush=True)
        time.sleep(600)
        """)]);
}
