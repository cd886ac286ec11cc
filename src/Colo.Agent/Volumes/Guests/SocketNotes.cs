using System.Text.Json;
using Colo.Linux;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// Remembers which volumes have a socket, so that the next agent can open it even if the pool has failed. The notes are in the agent's
/// private memory directory, because pods may mount the socket directory. Failures are only logged.
/// </summary>
internal sealed class SocketNotes(string directory, ILogger log)
{
    private const string Extension = ".socket-note";
    private const string GuestExtension = ".has-guest";

    public void Write(ReplicaSpec spec) =>
        Try(PathOf(spec.Uid), path => PrivateFile.Replace(path, JsonSerializer.Serialize(spec, StoredReplicaJson.Default.ReplicaSpec)));

    public void Delete(string uid)
    {
        SetHasGuest(uid, false);
        Try(PathOf(uid), File.Delete);
    }

    /// <summary>True if in doubt, because a copy must not move away from its guest.</summary>
    public bool HasGuest(string uid)
    {
        bool hasGuest = true;
        Try(PathOf(uid, GuestExtension), path => hasGuest = Paths.Exists(path));
        return hasGuest;
    }

    public void SetHasGuest(string uid, bool hasGuest) =>
        Try(PathOf(uid, GuestExtension), hasGuest ? path => PrivateFile.Replace(path, "") : File.Delete);

    public List<ReplicaSpec> ReadAll()
    {
        List<ReplicaSpec> specs = [];
        string[] paths = [];
        Try(directory, _ => paths = Directory.GetFiles(directory, "*" + Extension));
        foreach (string path in paths)
        {
            Try(path, _ => specs.Add(Read(path)));
        }

        return specs;
    }

    private ReplicaSpec Read(string path) =>
        JsonSerializer.Deserialize(File.ReadAllBytes(path), StoredReplicaJson.Default.ReplicaSpec)
            is { Uid: not null, Name: not null, Namespace: not null, ArbiterDirectory: not null } spec && PathOf(spec.Uid) == path
            ? spec
            : throw new JsonException("it is incomplete, or describes another volume");

    private void Try(string path, Action<string> action)
    {
        try
        {
            action(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or JsonException)
        {
            log.SocketNoteFailed(path, e.Message);
        }
    }

    private string PathOf(string uid, string extension = Extension) => Path.Combine(directory, uid + extension);
}
