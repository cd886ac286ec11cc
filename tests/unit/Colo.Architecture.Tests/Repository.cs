using System.Reflection;
using System.Text.RegularExpressions;
using System.Xml.Linq;

namespace Colo.Architecture.Tests;

/// <summary>The repository as the rules see it: projects, source files and built assemblies.</summary>
internal static partial class Repository
{
    public static string Root { get; } = FindRoot();

    /// <summary>Name of each project under src/ and its folder.</summary>
    public static IReadOnlyDictionary<string, string> Projects { get; } = Directory
        .EnumerateFiles(Path.Combine(Root, "src"), "*.csproj", SearchOption.AllDirectories)
        .ToDictionary(p => Path.GetFileNameWithoutExtension(p), p => Path.GetDirectoryName(p)!, StringComparer.Ordinal);

    public static IEnumerable<string> SourceFiles(string folder) => Directory
        .EnumerateFiles(folder, "*.cs", SearchOption.AllDirectories)
        .Where(p => !p.Contains("/obj/", StringComparison.Ordinal) && !p.Contains("/bin/", StringComparison.Ordinal));

    public static IEnumerable<string> ProjectReferences(string project) =>
        Project(project).Descendants("ProjectReference").Select(r => Path.GetFileNameWithoutExtension(r.Attribute("Include")!.Value));

    public static XDocument Project(string project) => XDocument.Load(Path.Combine(Projects[project], project + ".csproj"));

    public static Assembly Assembly(string project)
    {
        string name = Project(project).Descendants("AssemblyName").SingleOrDefault()?.Value ?? project;
        return System.Reflection.Assembly.LoadFrom(Path.Combine(AppContext.BaseDirectory, name + ".dll"));
    }

    /// <summary>Returns the lines of code without comments, each with its path and line number.</summary>
    public static IEnumerable<(string Where, string Code)> CodeLines(string folder) =>
        from file in SourceFiles(folder)
        from line in File.ReadLines(file).Select((text, index) => (text, index))
        select ($"{Path.GetRelativePath(Root, file)}:{line.index + 1}", Comment().Replace(line.text, string.Empty));

    private static string FindRoot()
    {
        DirectoryInfo? folder = new(AppContext.BaseDirectory);
        while (folder is not null && !File.Exists(Path.Combine(folder.FullName, "ColoOperator.sln")))
        {
            folder = folder.Parent;
        }

        return folder?.FullName ?? throw new InvalidOperationException("these tests read the repository: run them from its build output");
    }

    [GeneratedRegex(@"(?<![:""])//.*$", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Comment();
}
