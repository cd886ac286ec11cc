using System.Net.Sockets;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;

namespace Colo.VmKeeper;

/// <summary>
/// A connection to qemu-guest-agent, for one command at a time. An agent before version 4.0 rejects a request that has an ID, so replies
/// are matched by their order. The caller must synchronize first, and must close the connection if a reply is late.
/// </summary>
internal sealed class AgentClient(Socket guest) : IDisposable
{
    /// <summary>A guest that runs containers lists hundreds of interfaces.</summary>
    private const int MaxLineBytes = 1 << 20;

    /// <summary>It precedes the reply to guest-sync-delimited, and is no part of any UTF-8 text.</summary>
    private const byte Sentinel = 0xff;

    private readonly byte[] buffer = new byte[MaxLineBytes];
    private int filled;

    /// <summary>Skips what the agent still answers to earlier connections.</summary>
    /// <returns>The last error among these answers, or null.</returns>
    public async Task<string?> SynchronizeAsync()
    {
        int id = Random.Shared.Next();
        await SendAsync("guest-sync-delimited", new() { ["id"] = id });
        for (string? error = null; ;)
        {
            try
            {
                QmpValue reply = await ReadAsync("guest-sync-delimited");
                error = reply["error"]["desc"].OptionalText ?? error;
                if (reply["return"].OptionalNumber == id)
                {
                    return error;
                }
            }
            catch (IOException e) when (e is not EndOfStreamException)
            {
                // It is the reply to another command, or a part of one.
            }
        }
    }

    /// <exception cref="QmpException">The agent rejects the command.</exception>
    /// <exception cref="IOException">Its reply is malformed.</exception>
    public async Task<QmpValue> RunAsync(string command, JsonObject? arguments)
    {
        await SendAsync(command, arguments);
        QmpValue reply = await ReadAsync(command);
        return reply["return"].Exists ? reply["return"] : throw new QmpException($"{command}: {reply["error"]["desc"].Text}");
    }

    /// <summary>For a command that has a reply only if it fails.</summary>
    /// <exception cref="QmpException">The agent rejects the command.</exception>
    public async Task RunWithoutReplyAsync(string command)
    {
        await SendAsync(command, arguments: null);
        if (await SynchronizeAsync() is { } error)
        {
            throw new QmpException($"{command}: {error}");
        }
    }

    public void Dispose() => guest.Dispose();

    private async Task SendAsync(string command, JsonObject? arguments)
    {
        JsonObject request = new() { ["execute"] = command, ["arguments"] = arguments ?? [] };
        await guest.SendAsync(Encoding.UTF8.GetBytes(request.ToJsonString() + "\n"), CancellationToken.None);
    }

    private async Task<QmpValue> ReadAsync(string command)
    {
        int end;
        while ((end = Array.IndexOf(buffer, (byte)'\n', 0, filled)) < 0)
        {
            int read = filled < buffer.Length ? await guest.ReceiveAsync(buffer.AsMemory(filled), CancellationToken.None) : 0;
            filled += read > 0 ? read : throw new EndOfStreamException();
        }

        try
        {
            return new(command, JsonElement.Parse(buffer.AsSpan((buffer.AsSpan(0, end).LastIndexOf(Sentinel) + 1)..end)));
        }
        catch (JsonException e)
        {
            throw new IOException($"{command}: the answer is malformed", e);
        }
        finally
        {
            filled -= end + 1;
            Array.Copy(buffer, end + 1, buffer, 0, filled);
        }
    }
}
