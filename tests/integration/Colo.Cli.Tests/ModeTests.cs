using System.CommandLine;
using System.Net.Sockets;
using System.Text.Json.Nodes;
using Colo.Cli.Installation.Local;
using Colo.Cli.Vms;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Cli.Tests;

/// <summary>The commands of a cluster and of `coloctl local` are one set.</summary>
public sealed class ModeTests
{
    [Fact]
    public void Every_command_works_in_the_other_mode_or_is_refused_there()
    {
        RootCommand root = ColoctlCommand.Create();
        string[] cluster = [.. PathsOf(root.Subcommands.Where(command => command.Name != "local"))];
        string[] local = [.. PathsOf(root.Subcommands.Single(command => command.Name == "local").Subcommands)];
        string[] refused = [.. Refusals.All.Select(refusal => refusal.Command)];

        // The refusal of a group covers its commands.
        cluster.Except(local).Where(path => !refused.Contains($"local {path.Split(' ')[0]}")).ShouldBeEmpty();
        local.Except(cluster).Where(path => !refused.Contains(path.Split(' ')[0])).ShouldBeEmpty();
        cluster.ShouldBeUnique();
        local.ShouldBeUnique();
        refused.Where(path => refused.Contains($"local {path}")).ShouldBeEmpty();

        static IEnumerable<string> PathsOf(IEnumerable<Command> commands) => commands.SelectMany(
            command => PathsOf(command.Subcommands).Select(path => $"{command.Name} {path}").Prepend(command.Name));
    }

    [Theory]
    [InlineData("`up` is not available: on a cluster, use `kubectl apply`", "up", "-f", "volume.yaml")]
    [InlineData("`vm kill-node` is not available", "vm", "kill-node", "node-a")]
    [InlineData("`local site` is not available", "local", "site", "shutdown", "--deadline", "5m")]
    public async Task A_refusal_gives_its_reason_whatever_the_arguments(string reason, params string[] arguments)
    {
        ToolResult result = await LocalInstallation.ColoctlAsync(arguments);

        result.ExitCode.ShouldBe(ExitCode.Usage);
        result.Error.ShouldContain(reason);
    }

    [Fact]
    public async Task The_reply_of_a_control_loop_of_another_version_says_how_to_replace_it()
    {
        using TempDirectory directory = new();
        LocalLayout layout = new(directory.File("s"));
        layout.Create();
        try
        {
            using Socket listener = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
            listener.Bind(new UnixDomainSocketEndPoint(layout.ControlSocket));
            listener.Listen();

            Task<ControlReply> call = new ControlClient(layout).SendAsync(new(ControlVerb.ListVolumes), CancellationToken.None);
            using Socket loop = await listener.AcceptAsync(TestContext.Current.CancellationToken);
            await loop.SendAsync("""{"done":false,"message":"unknown request"}"""u8.ToArray().Append((byte)'\n').ToArray());

            CommandException refusal = await Should.ThrowAsync<CommandException>(call);
            refusal.Code.ShouldBe(ExitCode.NotRunning);
            refusal.Message.ShouldContain("Replace it with `coloctl local up`");
        }
        finally
        {
            layout.RemoveAll([]);
        }
    }

    [Fact]
    public void A_local_patch_merges_and_is_refused_if_it_breaks_a_rule()
    {
        LocalVm vm = new("uid", VolumeDocument.FromJson<ProtectedVirtualMachine>("""
            {"metadata": {"name": "erp", "annotations": {"a": "1", "b": "2"}},
             "spec": {"memory": "1Gi", "disks": [{"name": "root", "volume": "db"}], "protection": {"mode": "Restart"}}}
            """));
        JsonObject stop = VmChange.Stop(vm.Manifest).MergePatch;
        stop["metadata"] = JsonNode.Parse("""{"annotations": {"a": null}}""");

        ProtectedVirtualMachine stopped = vm.Patched(stop, [vm]).Manifest;

        stopped.ShouldRun.ShouldBeFalse();
        stopped.Metadata.Annotations!.Keys.ShouldBe(["b"]);
        stopped.Spec.Memory.ShouldBe(vm.Manifest.Spec.Memory);
        Should.Throw<CommandException>(() => vm.Patched(VmChange.Suspend().MergePatch, [vm]))
            .Message.ShouldBe("erp: spec.protection.suspended needs mode Lockstep");
    }
}
