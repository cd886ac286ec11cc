using System.CommandLine;

namespace Colo.Cli.Installation.Local;

internal static class LocalOptions
{
    public static readonly Option<DirectoryInfo> Dir = new("--dir")
    {
        Description = "Directory for the data and state of this installation",
        HelpName = "DIR",
        DefaultValueFactory = _ => new DirectoryInfo(LocalLayout.DefaultDirectory()),
        Recursive = true,
    };

    public static LocalLayout Layout(this ParseResult parsed) => new(parsed.GetValue(Dir)!.FullName);
}
