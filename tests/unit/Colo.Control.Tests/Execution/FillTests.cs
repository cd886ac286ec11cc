using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using Grpc.Core;

namespace Colo.Control.Tests.Execution;

/// <summary>Real agents fill a volume of 16 MiB. A source can be corrected, so one pair of agents tries many of them.</summary>
public sealed partial class FillTests : IAsyncLifetime
{
    private const int MiB = 1 << 20;
    private const string Uid = VolumeFixture.Uid;

    private readonly ImageServer server = new();
    private readonly TempDirectory directory = new(onTmpfs: true);
    private readonly byte[] content = ImageServer.Content((6 * MiB) + 1000);
    private VolumeFixture volume = null!;

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    private AgentUnderTest Primary => volume[volume.Record.Primary];

    public async ValueTask InitializeAsync() =>
        volume = await VolumeFixture.StartAsync();

    [Fact, Trait("Run", "rare")]
    public async Task A_raw_image_resumes_after_a_broken_connection_a_kill_and_a_failover()
    {
        (server.StopsAt, server.Breaks) = ((2 * MiB) + 5, true);
        Use(new() { Url = server.AddRedirect("mirror", server.Add("raw", content)), Checksum = ImageServer.ChecksumOf(content) });
        await FailsAsync("connection to the server broke");
        await ShouldAdmitNoGuestAsync();

        await ResumesAsync(from: 2, () => Task.CompletedTask);
        await ResumesAsync(from: 3, async () =>
        {
            await Primary.KillAsync();
            await Primary.StartAsync();
        });
        await volume.UntilAsync(o => o.Plan is { IsInSync: true }, "in sync");
        AgentUnderTest former = Primary;
        await ResumesAsync(from: 4, former.KillAsync);
        Primary.ShouldNotBe(former);

        server.Recover();
        await volume.UntilAsync(o => o.Status.Fill?.Step == FillStep.Replicating, "only the primary is filled");
        await ShouldAdmitNoGuestAsync();
        await former.StartAsync();
        await ShouldHoldAsync(content);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_qcow2_download_that_a_killed_agent_left_is_not_used_and_the_image_is_the_first_checkpoint()
    {
        ReplicatedVolumeSpec spec = volume.Volume.Spec;
        volume.Volume = volume.Volume with
        {
            Spec = spec with
            {
                Checkpoint = new() { Interval = Duration.FromSeconds(3600) },
                Failover = spec.Failover with { RecoveryPoint = RecoveryPoint.LastCheckpoint },
            },
        };
        new Random(1).NextBytes(content.AsSpan(3 * MiB, 2 * MiB));
        byte[] image = await Qcow2Async("-c");
        server.StopsAt = MiB + 5;
        Use(new() { Url = server.Add("qcow2", image), Checksum = ImageServer.ChecksumOf(image) });
        await volume.UntilAsync(
            o => o.Status.Fill is { Step: FillStep.Downloading, Done.Bytes: MiB, Percent: > 30 and < 50 }
                && o.Status.Checkpoint?.Sequence > 0,
            "a part is downloaded");

        await Primary.KillAsync();

        // This is what a failed writeback leaves.
        string download = Directory.GetFiles(Path.GetDirectoryName(Primary.DiskPath(Uid))!, "download-*").ShouldHaveSingleItem();
        await File.WriteAllBytesAsync(download, new byte[MiB]);
        server.Recover();
        await Primary.StartAsync();
        await ShouldHoldAsync(content);
        Directory.GetFiles(Path.GetDirectoryName(Primary.DiskPath(Uid))!, "download-*").ShouldBeEmpty();

        AgentUnderTest former = Primary;
        await former.KillAsync();
        await volume.UntilAsync(o => Primary != former && IsReady(o), "the secondary serves its last checkpoint");
        await ShouldReadAsync(content);
    }

    [Fact]
    public async Task A_download_is_kept_while_the_record_is_unavailable()
    {
        new Random(1).NextBytes(content.AsSpan(3 * MiB, MiB));
        server.StopsAt = MiB + 5;
        Use(new() { Url = server.Add("qcow2", await Qcow2Async("-c")) });
        await volume.UntilAsync(o => o.Status.Fill?.Done.Bytes == MiB && o.Plan!.IsInSync, "a part is downloaded");

        using (File.Open(Path.ChangeExtension(volume.Records.Path, "lock"), FileMode.Open, FileAccess.ReadWrite, FileShare.None))
        {
            server.Recover();
            await Primary.LoggedAsync("record is unavailable: ");
            Directory.GetFiles(Path.GetDirectoryName(Primary.DiskPath(Uid))!, "download-*").ShouldHaveSingleItem();
        }

        await ShouldHoldAsync(content);
    }

    [Fact]
    public async Task An_unusable_source_is_explained_and_leaves_nothing_once_it_is_corrected()
    {
        byte[] larger = ImageServer.Content(15 * MiB, seed: 2);
        byte[] compressed = await Qcow2Async("-c");
        byte[] garbled = [.. compressed];
        garbled.AsSpan(5 << 16).Fill(0xff);
        await File.WriteAllBytesAsync(directory.File("base"), content, Token);
        (string Url, string Says)[] cases =
        [
            (server.UrlOf("missing"), "does not exist (HTTP 404)"),
            (server.Add("large", new byte[17 * MiB]), "needs at least 17Mi, but the volume has 16Mi"),
            (server.Add("empty", []), "empty file"),
            (server.Add("xz", [0xfd, .. "7zXZ\0"u8]), "xz file is damaged"),
            (server.AddResponse("coded", "HTTP/1.1 200 OK\r\nContent-Encoding: deflate\r\nContent-Length: 1\r\n\r\n\0"), "deflate"),
            (server.Add("xml", [.. "<?xml version"u8]), "has the format XML"),
            (server.AddResponse("endless", "HTTP/1.0 200 OK\r\n\r\ndata"), "does not say where the image ends"),
            (server.Add("wide", await CreateAsync("size=1G")), "needs at least 1024Mi"),
            (server.Add("backed", await CreateAsync($"backing_file={directory.File("base")},backing_fmt=raw")), "has a backing file"),
            (server.Add("secret", await CreateAsync("size=1M,encrypt.format=aes,encrypt.key-secret=s")), "encrypted"),
            (server.Add("external", await CreateAsync($"size=1M,data_file={directory.File("data")}")), "data in another file"),
            (server.Add("truncated", compressed[..(6 << 15)]), "past the end of the file|The file has"),
            (server.Add("garbled", garbled), "is damaged"),
        ];
        foreach ((string url, string says) in cases)
        {
            Use(new() { Url = url });
            await FailsAsync(says);
        }

        Use(new() { Url = server.Add("other", larger), Checksum = ImageServer.ChecksumOf(content) });
        await FailsAsync($"The checksum is wrong: the source has {ImageServer.ChecksumOf(larger)}");
        await ShouldAdmitNoGuestAsync();
        Use(new());
        await FailsAsync("spec.source is empty");

        // A download that hangs is ended by the correction.
        server.StopsAt = 12 * MiB;
        Use(new() { Url = server.UrlOf("other") });
        await volume.UntilAsync(o => o.Status.Fill?.Done.Bytes == 12 * MiB, "the download hangs");
        Use(new() { Url = server.Add("raw", content) });
        await ShouldHoldAsync(content);
    }

    [Fact]
    public async Task A_source_cannot_reach_the_node_and_its_answers_are_not_quoted()
    {
        Use(new() { Url = server.AddResponse("ssh", "SECRET-2.0\r\n\r\n") });
        await FailsAsync("does not answer with valid HTTP");
        (string denied, string checksum) = ($"127.0.0.2:{server.Port}", ImageServer.ChecksumOf(content));
        (SourceSpec Source, string Says)[] cases =
        [
            (new() { Url = server.UrlOf("missing") }, "HTTP 404"),
            (new() { Url = $"http://{denied}/" }, "address of the source's server is not allowed"),
            (new() { Url = $"http://[::ffff:127.0.0.2]:{server.Port}/", Checksum = checksum }, "is not allowed"),
            (new() { Url = $"http://0.0.0.0:{server.Port}/", Checksum = checksum }, "is not allowed"),
            (new() { Url = "http://127.0.0.2:9544/" }, "Port 9544 is not allowed"),
            (new() { Url = $"http://[::1]:{server.Port}/" }, "is not allowed"),
            (new() { Url = $"http://{Primary.MetricsAddress}/metrics" }, "because the agents use it"),
            (new() { Url = server.AddRedirect("inside", $"http://{denied}/") }, "is not allowed"),
            (new() { Url = server.AddRedirect("file", "file:///etc/passwd") }, "must be http:// or https://"),
            (new() { Url = server.AddRedirect("loop", "/loop") }, "redirects more than 5 times"),
            (new() { Nbd = $"nbd://{denied}/" }, "is not allowed"),
            (new() { Nbd = $"nbd://{Primary.ReplicationAddress}/" }, "because the agents use it"),
        ];
        foreach ((SourceSpec source, string says) in cases)
        {
            Use(source);
            (await FailsAsync(says)).ShouldNotContain("SECRET");
        }

        // An API server without the rules would accept these.
        foreach ((SourceSpec source, string says) in new (SourceSpec, string)[]
        {
            (new() { Url = "file:///etc/passwd" }, "must be http:// or https://"),
            (new() { Nbd = $"nbd+unix:///?socket={Primary.GuestSocket(Uid)}" }, "must be nbd://"),
        })
        {
            Use(source);
            await FailsAsync(says);
        }

        Primary.Log.ShouldNotContain("SECRET");
    }

    /// <summary>The address 0.0.0.0 stands for a remote server. It is denied, so no connection is made.</summary>
    [Fact]
    public async Task A_remote_source_without_TLS_needs_a_checksum()
    {
        string remote = $"0.0.0.0:{server.Port}";
        SourceSpec[] sources =
        [
            new() { Url = $"http://{remote}/" }, new() { Nbd = $"nbd://{remote}/" },
            new() { Url = server.AddRedirect("out", $"http://{remote}/") },
        ];
        foreach (SourceSpec source in sources)
        {
            Use(source);
            await FailsAsync("needs a checksum");

            Use(source with { Checksum = ImageServer.ChecksumOf(content) });
            await FailsAsync("is not allowed");
        }
    }

    [Fact]
    public async Task A_volume_filled_over_NBD_is_never_filled_again()
    {
        int port = LoopbackPort.FindFree();
        await File.WriteAllBytesAsync(directory.File("raw"), content, Token);
        Use(new() { Nbd = $"nbd://127.0.0.1:{port}/", Checksum = ImageServer.ChecksumOf(content) });
        await FailsAsync("NBD server is unreachable");
        byte[] pending = await File.ReadAllBytesAsync(volume.Records.Path, Token);
        await using RunningTool nbdkit = RunningTool.Start(
            "nbdkit", ["-f", "-r", "-i", "127.0.0.1", "-p", $"{port}", "file", directory.File("raw")]);
        await ShouldHoldAsync(content);
        await Guest.WriteAsync(volume.GuestUri(), 7);
        content.AsSpan(0, MiB).Fill(7);

        SourceSpec source = volume.Volume.Spec.Source;
        FillRequest late = new() { Volume = new() { Uid = Uid, Term = volume.Record.Term }, Source = source.Id, Nbd = source.Nbd };
        (await Should.ThrowAsync<RpcException>(Primary.Client.FillAsync(late, cancellationToken: Token).ResponseAsync)).StatusCode
            .ShouldBe(StatusCode.FailedPrecondition);

        foreach (Action damage in new Action[] { () => File.WriteAllBytes(volume.Records.Path, pending), volume.Records.Delete })
        {
            damage();
            volume.Volume = volume.Volume with { Status = null };
            await volume.RestartControlPlaneAsync();
            await ShouldHoldAsync(content);
        }

        AgentUnderTest former = Primary;
        await former.KillAsync();
        await volume.UntilAsync(o => Primary != former && IsReady(o), "a failover");
        await ShouldReadAsync(content);
    }

    public async ValueTask DisposeAsync()
    {
        await volume.DisposeAsync();
        await server.DisposeAsync();
        directory.Dispose();
    }

    private static bool IsReady(VolumeOutcome outcome) =>
        outcome.Status.Conditions.Any(c => c is { Type: ConditionType.Ready, Status: "True" });

    private void Use(SourceSpec source) => volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Source = source } };

    /// <summary>After the interruption, the server sends one more MiB and hangs. The agent must ask only for that one.</summary>
    private async Task ResumesAsync(int from, Func<Task> interruptAsync)
    {
        (server.StopsAt, server.Breaks) = (((from + 1) * MiB) + 5, false);
        await interruptAsync();
        await volume.UntilAsync(_ => volume.Record.Fill!.Bytes == (from + 1) * MiB, $"{from + 1} MiB are saved");
        server.Offsets.Last().ShouldBe(from * MiB);
    }

    /// <param name="says">Alternatives are separated by |.</param>
    private async Task<string> FailsAsync(string says)
    {
        VolumeOutcome outcome = await volume.UntilAsync(
            o => o.Status.Fill is { Step: FillStep.Failed } fill && o.Plan!.IsInSync
                && says.Split('|').Any(s => fill.Message.Contains(s, StringComparison.Ordinal)),
            says);
        VolumeCondition ready = outcome.Status.Conditions.Single(c => c.Type == ConditionType.Ready);
        (ready.Status, ready.Reason, outcome.Status.Phase, outcome.Status.Endpoint)
            .ShouldBe(("False", "FillFailed", VolumePhase.Provisioning, null));
        ready.Message.ShouldContain(outcome.Status.Fill!.Message);
        return ready.Message;
    }

    private async Task ShouldAdmitNoGuestAsync()
    {
        IsReady(await volume.ReconcileAsync()).ShouldBeFalse();
        AgentUnderTest secondary = volume[volume.Record.Secondary];
        string[] uris = volume.Record.SecondaryState == SecondaryState.InSync
            ? [Primary.GuestUri(Uid), secondary.VmViewUri(Uid)]
            : [Primary.GuestUri(Uid)];
        foreach (string uri in uris)
        {
            (await Should.ThrowAsync<NbdClientException>(NbdClient.ConnectAsync(uri, Token))).Message.ShouldContain("not been filled");
        }
    }

    private async Task ShouldHoldAsync(byte[] expected)
    {
        await volume.UntilAsync(o => o.Status.Phase == VolumePhase.Protected && IsReady(o), "the volume is filled");
        await ShouldReadAsync(expected);
        ShouldBeDisk(await File.ReadAllBytesAsync(volume[volume.Record.Secondary].DiskPath(Uid), Token), expected);
    }

    private async Task ShouldReadAsync(byte[] expected)
    {
        (await Tool.RunAsync("qemu-img", "convert", "-f", "raw", volume.GuestUri(), directory.File("read"))).EnsureSuccess();
        ShouldBeDisk(await File.ReadAllBytesAsync(directory.File("read"), Token), expected);
    }

    private static void ShouldBeDisk(byte[] disk, byte[] expected)
    {
        disk.AsSpan().CommonPrefixLength(expected).ShouldBe(expected.Length);
        disk.AsSpan(expected.Length).IndexOfAnyExcept((byte)0).ShouldBe(-1, "the rest of the disk must be zero");
    }

    private async Task<byte[]> Qcow2Async(params string[] options)
    {
        await File.WriteAllBytesAsync(directory.File("raw"), content, Token);
        return await QemuImgAsync(["convert", "-f", "raw", "-O", "qcow2", .. options, directory.File("raw")]);
    }

    private Task<byte[]> CreateAsync(string options) =>
        QemuImgAsync(["create", "--object", "secret,id=s,data=x", "-f", "qcow2", "-o", options]);

    private async Task<byte[]> QemuImgAsync(string[] arguments)
    {
        (await Tool.RunAsync("qemu-img", [.. arguments, directory.File("image")])).EnsureSuccess();
        return await File.ReadAllBytesAsync(directory.File("image"), Token);
    }
}
