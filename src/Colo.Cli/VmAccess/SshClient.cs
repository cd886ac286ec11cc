using System.CommandLine;
using System.Net;
using System.Net.Sockets;
using Colo.Cli.Installation;
using static System.FormattableString;

namespace Colo.Cli.VmAccess;

/// <summary>`vm ssh`: runs the user's ssh. A route is a list of ssh's settings that lead to the guest.</summary>
internal static class SshClient
{
    private static readonly Argument<string> Destination = new("vm") { Description = "The VM, as NAME or USER@NAME" };

    public static readonly Argument<string[]> Rest = new("ssh-arguments")
    {
        Description = "After --: options of ssh, then a command for the guest",
    };

    public static Command Command() => new("ssh", "Log in to the guest with your ssh, and exit with its code") { Destination, Rest };

    public static string VmName(ParseResult parsed) => Split(parsed).Name;

    public static Task<int> RunAsync(ParseResult parsed, RunningVm vm, IEnumerable<string> route, CancellationToken token)
    {
        // The UID separates VMs of the same name in other clusters, and a recreated VM, which has other host keys.
        string alias = $"{vm.Metadata.Name}.{vm.Metadata.Namespace}.{vm.Metadata.Uid!.Split('-')[0]}.colo";
        string[] settings = [.. route, $"HostKeyAlias={alias}", "CheckHostIP=no"];
        string[] login = Split(parsed).User is { } user ? ["-l", user] : [];

        // ssh also takes options after the destination.
        return UserProgram.RunAsync(
            "ssh", [.. settings.Select(setting => "-o" + setting), .. login, alias, .. parsed.GetValue(Rest) ?? []], token);
    }

    /// <summary>ssh expands % in the command, and passes it to a shell.</summary>
    public static string[] RouteThrough(IEnumerable<string> command) =>
        ["ProxyCommand=" + QuotedCommands.Join(command).Replace("%", "%%", StringComparison.Ordinal)];

    public static string[] RouteToLocalPort(int port) => ["HostName=127.0.0.1", Invariant($"Port={port}"), "ProxyCommand=none"];

    /// <summary>The guest chooses its addresses. So only the user's machine connects to them, and only after they are parsed.</summary>
    public static string[] RouteToReportedAddress(RunningVm vm)
    {
        IPAddress? address = (vm.Resource.Status?.Addresses ?? [])
            .Select(text => IPAddress.TryParse(text, out IPAddress? parsed) ? new IPAddress(parsed.GetAddressBytes()) : null)
            .OfType<IPAddress>()
            .Where(IsRemote)
            .MinBy(each => each.AddressFamily != AddressFamily.InterNetwork);
        return address is not null
            ? [$"HostName={address}"]
            : throw new CommandException(ExitCode.Failed, vm.Machine.Networks.Count == 0
                ? $"{vm.Metadata.Name} has no network. Add one to spec.networks, or use `vm console`"
                : $"{vm.Metadata.Name} reports no address. That needs hardware version 2, and qemu-guest-agent in the guest");
    }

    private static bool IsRemote(IPAddress address) =>
        !address.IsIPv6LinkLocal && address.GetAddressBytes() is not ([0, ..] or [127, _, _, _] or [169, 254, _, _]);

    private static (string? User, string Name) Split(ParseResult parsed)
    {
        string text = parsed.GetValue(Destination)!;
        int at = text.LastIndexOf('@');
        return text[(at + 1)..] is [not ('-' or '.'), ..] name
            ? (at > 0 ? text[..at] : null, name)
            : throw new CommandException(ExitCode.Usage, $"'{text}' is not NAME or USER@NAME. Put options of ssh after the name and --");
    }
}
