using System.Diagnostics;
using System.Net;
using Colo.Cli.Installation.Local;
using Colo.Contracts;

namespace Colo.Cli.Ui;

internal sealed record ActionResult(bool Succeeded, string Output);

/// <summary>Runs the command of an action, with the values and the file that the page has sent.</summary>
internal static class ActionRun
{
    public static async Task<ActionResult> RunAsync(ActionView action, HttpListenerRequest request, CancellationToken token)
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
        Directory.CreateDirectory(folder, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
        try
        {
            await StoreAsync(request, file, token);
            return await RunAsync(arguments, token);
        }
        finally
        {
            Directory.Delete(folder, recursive: true);
        }
    }

    private static async Task StoreAsync(HttpListenerRequest request, string file, CancellationToken token)
    {
        string folder = Path.GetDirectoryName(file)!;
        if (new DriveInfo(folder).AvailableFreeSpace < request.ContentLength64)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{Path.GetDirectoryName(folder)} has no room for {new ByteQuantity(request.ContentLength64).ToDisplayString()}. "
                + "Run the command yourself, which needs no copy of the file");
        }

        await using FileStream stored = File.Create(file);
        await request.InputStream.CopyToAsync(stored, token);
        if (stored.Length != request.ContentLength64)
        {
            throw new CommandException(ExitCode.Failed, "the upload was cut off");
        }
    }

    private static async Task<ActionResult> RunAsync(string[] arguments, CancellationToken token)
    {
        string[] self = ProgramPath.CommandOf(ProgramPath.Self());
        using Process command = Process.Start(new ProcessStartInfo(self[0], [.. self[1..], .. arguments])
        {
            UseShellExecute = false,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        })!;
        command.StandardInput.Close();
        string[] texts = await Task.WhenAll(command.StandardError.ReadToEndAsync(token), command.StandardOutput.ReadToEndAsync(token));
        await command.WaitForExitAsync(token);

        // The progress on stderr matters only after a failure.
        bool succeeded = command.ExitCode == ExitCode.Ok;
        return new(succeeded, (succeeded && texts[1].Length > 0 ? texts[1] : string.Concat(texts)).Trim());
    }
}
