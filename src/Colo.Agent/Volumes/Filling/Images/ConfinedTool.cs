using System.Collections.Concurrent;
using System.Diagnostics;
using Colo.Contracts;

namespace Colo.Agent.Volumes;

/// <summary>
/// A program that reads a tenant's file. It gets its files as descriptors, and loses every right that the agent can take away.
/// </summary>
internal sealed class ConfinedTool : IAsyncDisposable
{
    public const string InputPath = "/proc/self/fd/0";
    public const string OutputPath = "/proc/self/fd/3";

    /// <summary>Enough for a compression window of 1 GiB.</summary>
    private const long MaxMemoryBytes = 1280 << 20;

    /// <summary>A program gets this, and a second for each MiB that it may write. bzip2, the slowest, needs a tenth of that.</summary>
    private const int BaseCpuSeconds = 60;

    /// <summary>qemu-img repeats the image's options before it names the cause.</summary>
    private const int MaxErrorLength = 512;

    /// <summary>The remedy must still fit into the status.</summary>
    private const int MaxTrialErrorLength = 160;

    private const int NotFoundExitCode = 127;
    private const string Redirect = """exec <"$1" 3<>"$2"; shift 2; exec "$@" """;
    private const string NoFile = "/dev/null";

    /// <summary>The programs that have run in an empty root. A failure is not remembered, because its cause may pass.</summary>
    private static readonly ConcurrentDictionary<(Confinement, string Program), bool> RunsInEmptyRoot = new();

    private readonly Process process;
    private readonly Task<string> errors;
    private readonly string name;

    private ConfinedTool(string[] confinement, string[] command, string input, string output, long maxBytes, bool canGrow = true)
    {
        // xfs_repair exits unless it can lift the limit of the file size.
        string fileSize = canGrow ? FormattableString.Invariant($" --fsize={maxBytes}") : "";
        string[] limits = FormattableString.Invariant(
            $"prlimit --core=0 --data={MaxMemoryBytes}{fileSize} --cpu={BaseCpuSeconds + (maxBytes >> 20)}").Split(' ');
        ProcessStartInfo start = new("/bin/sh", ["-c", Redirect, "sh", input, output, .. confinement, .. limits, .. command])
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        start.Environment.Clear();
        start.Environment["PATH"] = Environment.GetEnvironmentVariable("PATH");
        name = command[0];
        process = Process.Start(start)!;
        errors = ReadErrorsAsync();
    }

    public Stream Output => process.StandardOutput.BaseStream;

    /// <param name="output">An existing file in a private directory, or null.</param>
    /// <param name="maxBytes">Limits the size of that file, and the CPU time.</param>
    /// <exception cref="FillException">The sandbox is not available.</exception>
    public static async Task<ConfinedTool> StartAsync(
        Confinement confinement, string[] command, string input, string? output, long maxBytes, CancellationToken token)
    {
        if (!OperatingSystem.IsLinux())
        {
            throw new PlatformNotSupportedException();
        }

        // Opening a descriptor by its name checks the mode of the file, but not that of its directory.
        const UnixFileMode Readable = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.OtherRead;
        File.SetUnixFileMode(input, Readable);
        if (output is not null)
        {
            File.SetUnixFileMode(output, Readable | UnixFileMode.OtherWrite);
        }

        string[] sandbox = confinement.SharesRoot ? confinement.InSharedRoot() : await EmptyRootAsync(confinement, command[0], token);
        return new(sandbox, command, input, output ?? NoFile, maxBytes);
    }

    /// <summary>Runs a program that may change a disk, whose path becomes its last argument. Its errors are in its output.</summary>
    /// <param name="disk">A file that admits every user, and that this process must not touch.</param>
    /// <exception cref="FillException">The sandbox is not available.</exception>
    public static async Task<ConfinedTool> StartOnDiskAsync(
        Confinement confinement, string[] command, string disk, long diskBytes, CancellationToken token)
    {
        // The checkers of filesystems reject --help, so another program tries the sandbox.
        string[] sandbox = confinement.SharesRoot ? confinement.InSharedRoot() : await EmptyRootAsync(confinement, "prlimit", token);
        return new(sandbox, ["sh", "-c", """exec "$@" 2>&1""", "sh", .. command, OutputPath], NoFile, disk, diskBytes, canGrow: false);
    }

    /// <exception cref="FillException">The program could not be started.</exception>
    public async Task<int> ExitCodeAsync(CancellationToken token)
    {
        await process.WaitForExitAsync(token);
        string error = (await errors.WaitAsync(token)).Split('\n')[0];

        // The program's own messages can quote the file.
        return process.ExitCode != 0 && error.Split(':')[0] is "sh" or "mount" or "cp" or "unshare" or "setpriv" or "prlimit"
            ? throw new FillException($"The agent cannot run {name}, which this image needs ({error}). Report this to your administrator.")
            : process.ExitCode;
    }

    /// <exception cref="FillException">The program has failed to read a file of this format.</exception>
    public async Task RequireSuccessAsync(ImageFormat format, CancellationToken token)
    {
        if (await ExitCodeAsync(token) is not 0 and var code)
        {
            throw ToolFailure.Of(format, code, await errors);
        }
    }

    public async ValueTask DisposeAsync()
    {
        process.Kill();
        await Output.DisposeAsync();
        process.StandardError.Dispose();
        await ((Task)errors).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        process.Dispose();
    }

    /// <summary>Tries the empty root without the tenant's file. It fails if the machine forbids it, or the program is outside it.</summary>
    private static async Task<string[]> EmptyRootAsync(Confinement confinement, string program, CancellationToken token)
    {
        string[] emptyRoot = confinement.InEmptyRoot() ?? throw NoSandbox(program, "it lacks the capability SYS_ADMIN");
        if (!RunsInEmptyRoot.ContainsKey((confinement, program)))
        {
            await using ConfinedTool trial = new(emptyRoot, [program, "--help"], NoFile, NoFile, 0);
            await trial.Output.CopyToAsync(Stream.Null, token);
            await trial.process.WaitForExitAsync(token);
            if (trial.process.ExitCode is not 0 and var code)
            {
                string error = Printable.Of((await trial.errors).Split('\n')[0], MaxTrialErrorLength);
                throw NoSandbox(program, code == NotFoundExitCode ? $"it must be installed below /usr. {error}"
                    : error.Length > 0 ? error
                    : $"exit code {code}");
            }

            RunsInEmptyRoot[(confinement, program)] = true;
        }

        return emptyRoot;
    }

    private static FillException NoSandbox(string program, string cause) => new(
        $"This image needs {program}, and the agent cannot run that in a sandbox ({cause}). Use an uncompressed raw or qcow2 file. "
        + "Or an administrator can accept less isolation with the chart value agent.source.sharedRoot=true. For coloctl local, "
        + "run `coloctl local down`, and then `COLO_AGENT_SOURCE_SHARED_ROOT=true coloctl local up`.");

    private async Task<string> ReadErrorsAsync()
    {
        char[] start = new char[MaxErrorLength];
        int count = await process.StandardError.ReadBlockAsync(start, CancellationToken.None);
        await process.StandardError.BaseStream.CopyToAsync(Stream.Null, CancellationToken.None);
        return new string(start, 0, count);
    }
}
