using System.Diagnostics;
using System.Net;
using System.Text;
using Colo.Cli.Installation.Local;
using Colo.Contracts;

namespace Colo.Cli.Ui;

internal sealed record ActionResult(bool Succeeded, string Output);

/// <summary>Runs the command of an action, with the values and the file that the page has sent.</summary>
internal sealed class ActionRun(ActionView action, HttpListenerRequest request)
{
    /// <summary>Its input ends with this process, however that ends.</summary>
    private const string RemoveAtEndOfInput = """trap '' INT HUP TERM; read -r _; rm -rf -- "$0" """;

    /// <summary>The state of the upload, and then the command's last line.</summary>
    public string Progress { get; private set; } = "";

    public async Task<ActionResult> RunAsync(CancellationToken token)
    {
        if (action.Fields.All(field => field.Name != FieldView.File))
        {
            return await RunAsync(action.ArgumentsWith(field => request.QueryString[field.Name]), token);
        }

        // /tmp may be in memory.
        string folder = Path.Combine(Environment.GetEnvironmentVariable("TMPDIR") ?? "/var/tmp", $"colo-upload-{Guid.NewGuid():N}");
        string name = Path.GetFileName(request.QueryString[FieldView.File]) is [not '.', ..] given ? given : "image";
        string file = Path.Combine(folder, name);
        string[] arguments = action.ArgumentsWith(field => field.Name == FieldView.File ? file : request.QueryString[field.Name]);
        using Process remover = Process.Start(
            new ProcessStartInfo("sh", ["-c", RemoveAtEndOfInput, folder]) { UseShellExecute = false, RedirectStandardInput = true })!;
        await using StreamWriter lifetime = remover.StandardInput;
        Directory.CreateDirectory(folder, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
        await StoreAsync(file, token);
        return await RunAsync(arguments, token);
    }

    private async Task StoreAsync(string file, CancellationToken token)
    {
        (string folder, string size) = (Path.GetDirectoryName(file)!, new ByteQuantity(request.ContentLength64).ToDisplayString());
        if (new DriveInfo(folder).AvailableFreeSpace < request.ContentLength64)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{Path.GetDirectoryName(folder)} has no room for {size}. Run the command yourself, which needs no copy of the file");
        }

        await using FileStream stored = File.Create(file);
        byte[] buffer = new byte[1 << 20];
        while (await request.InputStream.ReadAtLeastAsync(buffer, buffer.Length, throwOnEndOfStream: false, token) is > 0 and var count)
        {
            await stored.WriteAsync(buffer.AsMemory(0, count), token);
            Progress = $"received {100 * stored.Position / request.ContentLength64} % of {size}";
        }

        if (stored.Length != request.ContentLength64)
        {
            throw new CommandException(ExitCode.Failed, "the upload was cut off");
        }
    }

    private async Task<ActionResult> RunAsync(string[] arguments, CancellationToken token)
    {
        string[] self = ProgramPath.CommandOf(ProgramPath.Self());
        using Process command = Process.Start(new ProcessStartInfo(self[0], [.. self[1..], .. arguments])
        {
            UseShellExecute = false,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            Environment = { [CalledAs.Variable] = CalledAs.Program },
        })!;
        command.StandardInput.Close();
        string[] texts = await Task.WhenAll(ReadAsync(command.StandardError, token), ReadAsync(command.StandardOutput, token));
        await command.WaitForExitAsync(token);

        // The progress on stderr matters only after a failure.
        bool succeeded = command.ExitCode == ExitCode.Ok;
        return new(succeeded, (succeeded && texts[1].Length > 0 ? texts[1] : string.Concat(texts)).Trim());
    }

    private async Task<string> ReadAsync(StreamReader output, CancellationToken token)
    {
        StringBuilder text = new();
        while (await output.ReadLineAsync(token) is { } line)
        {
            text.AppendLine(Progress = line);
        }

        return text.ToString();
    }
}
