using System.Net.Sockets;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.VmKeeper;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Vm.Tests;

public sealed class ActivityProbeTests
{
    private const string Bios = "CS =f000 000f0000\nIDT=     00000000 000003ff\nCR0=00000010 CR2=0";
    private const string Dos = "CS =0070 00000700\nIDT=     00000000 000003ff\nCR0=00000010 CR2=0";
    private const string Uefi = "CS =0038 0\nIDT=     000000000f0ff018 00000fff\nCR0=80010033 CR2=0";
    private const string Linux = "CS =0010 0\nIDT=     fffffe0000000000 00000fff\nCR0=80050033 CR2=0";

    private readonly List<string> commands = [];

    [Theory]
    [InlineData(Firmware.Bios, Bios, false, GuestActivity.InFirmware)]
    [InlineData(Firmware.Bios, Bios, true, GuestActivity.Unspecified)]
    [InlineData(Firmware.Bios, Dos, false, GuestActivity.Unspecified)]
    [InlineData(Firmware.Uefi, Uefi, false, GuestActivity.InFirmware)]
    [InlineData(Firmware.Uefi, Linux, false, GuestActivity.Unspecified)]
    public async Task Only_firmware_that_reads_no_disk_counts_as_waiting(
        Firmware firmware, string registers, bool reads, GuestActivity expected) =>
        (await SampleAsync(firmware, registers, reads, hasDrivers: _ => false)).ShouldBe(expected);

    [Theory]
    [InlineData(true, GuestActivity.Unspecified)]
    [InlineData(false, GuestActivity.Asleep)]
    public async Task A_guest_that_suspends_to_idle_gets_a_key_and_is_reported_unless_it_wakes(bool wakes, GuestActivity expected)
    {
        (await SampleAsync(Firmware.Bios, Linux, reads: false, sample => sample == 0 || (wakes && commands.Contains("send-key"))))
            .ShouldBe(expected);

        commands.ShouldContain("send-key");
    }

    private async Task<GuestActivity> SampleAsync(Firmware firmware, string registers, bool reads, Func<int, bool> hasDrivers)
    {
        using TempDirectory files = new(onTmpfs: true);
        using Socket listener = UnixListener.Open(files.File("monitor"));
        Socket client = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        await client.ConnectAsync(listener.LocalEndPoint!);
        ActivityProbe probe = new(firmware, NullLogger.Instance);
        int sample = 0;
        Task qemu = AnswerAsync();
        using (QmpClient monitor = new(client, (_, _) => { }))
        {
            for (; sample <= ActivityProbe.SamplesInARow; sample++)
            {
                probe.Activity.ShouldBe(GuestActivity.Unspecified);
                await probe.SampleAsync(monitor, TestContext.Current.CancellationToken);
            }
        }

        await Task.WhenAny(qemu);
        return probe.Activity;

        async Task AnswerAsync()
        {
            await using NetworkStream stream = new(await listener.AcceptAsync(), ownsSocket: true);
            using StreamReader reader = new(stream);
            await using StreamWriter writer = new(stream) { AutoFlush = true };
            while (await reader.ReadLineAsync() is { } line)
            {
                JsonNode request = JsonNode.Parse(line)!;
                commands.Add((string)request["execute"]!);
                string reply = commands[^1] switch
                {
                    "query-status" => """{"status": "running"}""",
                    "human-monitor-command" => JsonValue.Create(registers).ToJsonString(),
                    "query-blockstats" => $$"""[{"stats": {"rd_operations": {{(reads ? sample : 1)}} } }]""",
                    "x-query-virtio" => """[{"path": "disk"}]""",
                    "x-query-virtio-status" => $$"""{"status": {"statuses": [{{(hasDrivers(sample) ? "\"S_DRIVER_OK\"" : "")}}] } }""",
                    _ => "{}",
                };
                await writer.WriteLineAsync($$"""{"id": {{request["id"]}}, "return": {{reply}} }""");
            }
        }
    }
}
