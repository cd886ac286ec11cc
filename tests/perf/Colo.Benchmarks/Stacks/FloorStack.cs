using System.Globalization;
using Colo.Testing;
using Colo.Testing.Local;
using Colo.Testing.Qemu;

namespace Colo.Benchmarks.Stacks;

/// <summary>Compiles and runs floor.c.</summary>
internal sealed class FloorStack(RunningTool tool, NbdTarget target) : ToolStack("floor", tool, target)
{
    public static async Task<FloorStack> LaunchAsync(StackPlace place)
    {
        string source = Path.Combine(Built.Repository, "tests/perf/Colo.Benchmarks/Stacks/floor.c");
        (string program, string socket) = (place.File("floor"), place.File("floor.sock"));
        (await Tool.RunAsync("cc", "-O2", "-o", program, source)).EnsureSuccess();
        RawDisk.CreateIfMissing(place.File("b.raw"), place.LengthBytes);
        RunningTool tool = await StartAsync(place, "a.raw", socket, program, socket, place.File("a.raw"), place.File("b.raw"));
        await Eventually.TrueAsync(() => tool.Output.Length > 0, "the floor prints the pid of its secondary");
        return new(tool, new(socket, Export)) { ServerPids = [tool.Pid, int.Parse(tool.Output, CultureInfo.InvariantCulture)] };
    }
}
