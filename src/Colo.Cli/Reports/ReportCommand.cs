using System.CommandLine;
using System.Globalization;
using Colo.Cli.Doctor;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;

namespace Colo.Cli.Reports;

internal static class ReportCommand
{
    private const string DefaultTail = "5000";

    private static readonly Option<string?> FileName = new("--file", "-f")
    {
        Description = "Archive to create (default: colo-report-TIME.tar.gz)",
        HelpName = "FILE",
    };

    private static readonly Option<string?> Tail = new("--tail")
    {
        Description = $"Number of lines from the end of each log (default: {DefaultTail})",
        HelpName = "N",
    };

    public static Command Create()
    {
        Command command = new("report", "Write an archive for a bug report, without secrets")
        {
            FileName, Tail, NodeClient.OperatorNamespace,
        };
        command.SetAction(RunAsync);
        return command.OnCluster();
    }

    private static async Task<int> RunAsync(ParseResult parsed, CancellationToken token)
    {
        if (!int.TryParse(parsed.GetValue(Tail) ?? DefaultTail, NumberStyles.None, CultureInfo.InvariantCulture, out int lines))
        {
            throw new CommandException(ExitCode.Usage, $"--tail: '{parsed.GetValue(Tail)}' is not a number of lines");
        }

        using ClusterConnection cluster = parsed.Connect(parsed.TimeoutOfReading());
        string path = parsed.GetValue(FileName) ?? $"colo-report-{DateTime.UtcNow:yyyyMMdd-HHmmss}.tar.gz";
        await using FileStream file = CreateNew(path);
        int missing;
        try
        {
            InstalledObjects installation = await InstalledObjects.ReadAsync(cluster, NodeClient.NamespaceOf(parsed), token);
            await Console.Error.WriteLineAsync("Collecting checks, resources, Events and logs...");
            using ReportArchive archive = new(file);
            await new ReportCollector(cluster, installation, archive, lines).CollectAsync(token);
            missing = archive.Finish();
        }
        catch
        {
            File.Delete(path);
            throw;
        }

        if (missing > 0)
        {
            await Console.Error.WriteLineAsync($"Parts that could not be collected: {missing}. See {ReportArchive.MissingFile} inside.");
        }

        await Console.Error.WriteLineAsync("The archive contains names and addresses. Read it before you publish it.");
        Console.WriteLine(path);
        return ExitCode.Ok;
    }

    private static FileStream CreateNew(string path)
    {
        try
        {
            // Without a buffer, a full disk fails a write and not the final close.
            return new(path, new FileStreamOptions
            {
                Mode = FileMode.CreateNew,
                Access = FileAccess.Write,
                BufferSize = 0,
                UnixCreateMode = UnixFileMode.UserRead | UnixFileMode.UserWrite,
            });
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
        {
            throw new CommandException(ExitCode.Usage, $"cannot create the archive: {e.Message} Choose another --file");
        }
    }
}
