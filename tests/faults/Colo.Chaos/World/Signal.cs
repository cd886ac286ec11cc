using System.Globalization;
using Colo.Testing;

namespace Colo.Chaos.World;

/// <summary>Signals a process of this run. Does nothing if it has exited.</summary>
internal static class Signal
{
    public static Task SendAsync(int pid, string signal) =>
        Tool.RunAsync("kill", "-" + signal, pid.ToString(CultureInfo.InvariantCulture));
}
