using System.CommandLine;

namespace Colo.Hosting;

internal static class OptionVariable
{
    /// <summary>The environment variable of an option: COLO_AGENT_NODE_NAME for --node-name of colo-agent.</summary>
    public static string Of(string program, Option option) => $"{program}{option.Name[1..]}".Replace('-', '_').ToUpperInvariant();
}
