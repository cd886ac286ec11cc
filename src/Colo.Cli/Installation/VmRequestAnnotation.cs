using System.Globalization;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation;

/// <summary>A request to a VM, as part of a merge patch.</summary>
public static class VmRequestAnnotation
{
    private const string Key = ReplicatedVolume.Group + "/vm-request";

    public static JsonObject PatchOf(VmRequest request)
    {
        string time = request.Time.UtcDateTime.ToString("yyyy-MM-dd'T'HH:mm:ss.FFFFFFF'Z'", CultureInfo.InvariantCulture);
        string verb = request.Node is null ? request.Verb : $"{request.Verb}={request.Node}";
        return new() { ["metadata"] = new JsonObject { ["annotations"] = new JsonObject { [Key] = $"{verb} {time}" } } };
    }

    /// <summary>Removes the request from the patch.</summary>
    public static VmRequest? TakeFrom(JsonObject patch) =>
        patch["metadata"]?["annotations"] is JsonObject all && all[Key]?.ToString().Split(' ') is [var verb, var time] && all.Remove(Key)
            ? new(verb.Split('=')[0], DateTimeOffset.Parse(time, CultureInfo.InvariantCulture))
            {
                Node = verb.Split('=', 2).ElementAtOrDefault(1),
            }
            : null;
}
