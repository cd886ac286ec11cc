using System.Text.Json.Nodes;

namespace Colo.Stacked.Logs;

/// <summary>A request of an agent or operator that an API server has answered. A watch counts when it starts.</summary>
internal sealed record AuditEvent(int Server, JsonNode Json)
{
    public string? Pod => (string?)Json["user"]!["extra"]?["authentication.kubernetes.io/pod-name"]?[0];

    public string Verb => (string)Json["verb"]!;

    public string? Resource => (string?)Json["objectRef"]?["resource"];

    public int? Code => (int?)Json["responseStatus"]?["code"];

    public DateTime Received => (DateTime)Json["requestReceivedTimestamp"]!;

    public DateTime Answered => (DateTime)Json["stageTimestamp"]!;

    public static AuditEvent? Parse(int server, string line)
    {
        // A server that is killed can leave a part of a line.
        if (line.LastIndexOf("""{"kind":"Event",""", StringComparison.Ordinal) is not (>= 0 and int start) || !line.EndsWith('}'))
        {
            return null;
        }

        AuditEvent parsed = new(server, JsonNode.Parse(line[start..])!);
        return parsed.Verb == "watch" && (string?)parsed.Json["stage"] != "ResponseStarted" ? null : parsed;
    }

    public override string ToString()
    {
        JsonNode? target = Json["objectRef"];
        string path = string.Join('/', new[] { Resource, (string?)target?["name"], (string?)target?["subresource"] }.OfType<string>());
        return $"{Pod}: {Verb} {path} {Code} after {(Answered - Received).TotalSeconds:F2} s";
    }
}
