using Colo.Linux;

namespace Colo.Agent.Volumes;

/// <summary>
/// An empty file that exists while a replica is faulted or refuses a promotion. It survives the agent, so that the next open knows whether
/// accept-disk was written in that time. It is not in the pool, which may hang or be restored.
/// </summary>
internal sealed class RejectionMark(string path)
{
    private readonly Lock guard = new();

    /// <summary>Null until this process has set or removed the mark.</summary>
    private bool? isSet;

    /// <summary>The time of the first rejection in microseconds since 1970, or null.</summary>
    public long? Since => Paths.Exists(path) ? FileIdentity.Of(path).ChangedMicroseconds : null;

    public void Set(bool isRejected)
    {
        lock (guard)
        {
            try
            {
                if (isRejected && isSet != true && !Paths.Exists(path))
                {
                    PrivateFile.Create(path).Dispose();
                }
                else if (!isRejected && isSet != false)
                {
                    File.Delete(path);
                }

                isSet = isRejected;
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // The next status repeats the call.
            }
        }
    }
}
