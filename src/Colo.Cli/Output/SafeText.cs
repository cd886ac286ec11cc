using Colo.Contracts;
using Spectre.Console;

namespace Colo.Cli.Output;

internal static class SafeText
{
    public static Text Of(string text, Style? style = null) => new(Printable.Of(text), style);
}
