using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Stacked.Cluster;

/// <param name="Path">The program in its checkout.</param>
/// <param name="Runtime">The runtime of eng/precompile.sh, if it matches the program. The images are precompiled too.</param>
internal sealed record BuiltProgram(string Path, string? Runtime)
{
    public static async Task<BuiltProgram> FindAsync(string checkout, string project, string program)
    {
        string path = Built.Program(checkout, project, program), runtime = $"{checkout}/artifacts/runtime";
        bool matches = Directory.Exists(runtime) && (await Tool.RunAsync($"{checkout}/eng/precompile.sh", "--check")).ExitCode == 0;
        return new(path, matches ? runtime : null);
    }

    public override string ToString() => $"{Path} ({(Runtime is null ? "not " : "")}precompiled)";
}
