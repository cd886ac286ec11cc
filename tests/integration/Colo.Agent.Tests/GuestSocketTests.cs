using Colo.Contracts;
using Colo.Testing;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>A QEMU that is not root opens its disk through the socket's group. The tests need root to switch users.</summary>
public sealed class GuestSocketTests : IDisposable
{
    /// <summary>qemu in the images of KubeVirt, and of many distributions.</summary>
    private const int Qemu = 107;
    private const int Stranger = 4321;

    // Other users must be able to reach the socket, so its path is not private.
    private readonly string root = Directory.CreateDirectory($"/tmp/colo-{Guid.NewGuid():N}"[..16]).FullName;

    [Fact(NeedsRoot = true)]
    public async Task The_sockets_group_may_open_the_disk_and_no_other_user()
    {
        await using AgentUnderTest a = await AgentUnderTest.StartAsync(
            "a", root, Path.Combine(root, "arb"), "--guest-socket-group", $"{Qemu}");
        await PrepareAsync(a);
        (await OpenAsAsync(Qemu, a)).EnsureSuccess().ShouldContain("file format: raw");
        ToolResult stranger = await OpenAsAsync(Stranger, a);
        stranger.ExitCode.ShouldNotBe(0);
        stranger.Error.ShouldContain("Permission denied");
        (await Tool.RunAsync("stat", "-c", "%a %g", Socket(a))).EnsureSuccess().Trim().ShouldBe($"660 {Qemu}");
    }

    [Fact(NeedsRoot = true)]
    public async Task A_deleted_socket_is_recreated_with_its_group()
    {
        await using AgentUnderTest a = await AgentUnderTest.StartAsync(
            "a", root, Path.Combine(root, "arb"), "--guest-socket-group", $"{Qemu}");
        await PrepareAsync(a);
        File.Delete(Socket(a));
        await Eventually.TrueAsync(async () => (await OpenAsAsync(Qemu, a)).ExitCode == 0, "the guest opens its disk again");
    }

    [Fact(NeedsRoot = true)]
    public async Task By_default_only_root_may_connect_and_the_mode_option_allows_others()
    {
        await using AgentUnderTest a = await AgentUnderTest.StartAsync("a", root, Path.Combine(root, "arb"));
        await PrepareAsync(a);
        (await OpenAsAsync(Qemu, a)).Error.ShouldContain("Permission denied");

        await using AgentUnderTest b = await AgentUnderTest.StartAsync(
            "b", root, Path.Combine(root, "arb-b"), "--guest-socket-mode", "0666");
        await PrepareAsync(b);
        (await OpenAsAsync(Stranger, b)).EnsureSuccess();
    }

    [Fact(NeedsRoot = true)]
    public async Task Group_membership_is_enough_without_any_capability()
    {
        await using AgentUnderTest a = await AgentUnderTest.StartUnderAsync(
            ["setpriv", "--inh-caps=-all", "--bounding-set=-all", $"--groups={Qemu}"],
            "a", root, Path.Combine(root, "arb"), "--guest-socket-group", $"{Qemu}");
        await PrepareAsync(a);
        (await OpenAsAsync(Qemu, a)).EnsureSuccess();
    }

    public void Dispose() => Directory.Delete(root, recursive: true);

    private static string Socket(AgentUnderTest agent) => agent.GuestUri("v").Split("socket=")[1];

    private static Task<ToolResult> OpenAsAsync(int user, AgentUnderTest agent) => Tool.RunAsync(
        "setpriv", $"--reuid={user}", $"--regid={user}", "--clear-groups", "qemu-img", "info", agent.GuestUri("v"));

    private static async Task PrepareAsync(AgentUnderTest agent)
    {
        new VolumeRecordFile(agent.ArbiterDirectory, "v").TryCreate(new("v", 1, agent.Node, "", SecondaryState.None)).Done.ShouldBeTrue();
        await agent.Client.PrepareAsync(Request("v", 1, Role.Primary));
    }
}
