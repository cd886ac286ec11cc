using System.Globalization;
using System.Text.RegularExpressions;
using Colo.Contracts;

namespace Colo.Agent.Volumes;

/// <summary>Finds the one disk of an OVA, a Vagrant box or another tar archive.</summary>
internal static partial class TarListing
{
    /// <summary>These keep a message short enough for a status and an Event.</summary>
    private const int NamesShown = 3, NameLengthShown = 60;

    public static readonly string[] Command = ["tar", "-tvf", "-", "--numeric-owner", "--quoting-style=c"];

    /// <summary>Returns the command that prints the disk. A file counts as a disk unless it is known as metadata or too small.</summary>
    /// <param name="listing">The output of <see cref="Command"/>.</param>
    public static string[] Extraction(string listing)
    {
        // A line has the mode, the owner, the size, the time and the quoted name.
        (string Name, string Bytes)[] files =
        [
            .. listing.Split('\n').Where(line => line.StartsWith('-') && line.EndsWith('"'))
                .Select(line => (line.Split('"', 2)[^1][..^1], line.Split(' ', StringSplitOptions.RemoveEmptyEntries)[2])),
        ];
        (string Name, string Bytes)[] disks = [.. files.Where(file => !Metadata().IsMatch(file.Name))];

        // The content of a single candidate decides.
        disks = disks.Length == 1 ? disks : [.. disks.Where(file => !IsTooSmall(file.Name, file.Bytes))];
        return disks switch
        {
            // tar undoes its own escapes in a name, except that of the quote.
            [var (name, _)] =>
                ["tar", "-xOf", "-", "--no-wildcards", "--no-recursion", "--", name.Replace("\\\"", "\"", StringComparison.Ordinal)],
            [] => throw FillException.Rejected(
                $"The tar archive has no disk, {(files is [] ? "and no regular file" : $"only {Describe(files)}")}. Check the URL."),
            _ => throw FillException.Rejected(
                $"The tar archive has {disks.Length} files that may be a disk: {Describe(disks)}. Unpack it, and use the URL of the disk."),
        };
    }

    /// <summary>A nearly empty disk can be compressed to less than a sector.</summary>
    private static bool IsTooSmall(string name, string bytes) =>
        long.TryParse(bytes, CultureInfo.InvariantCulture, out long length) && length < ImageFormat.SectorBytes
        && Path.GetExtension(name) is not (".gz" or ".xz" or ".lzma" or ".zst" or ".bz2");

    private static string Describe((string Name, string Bytes)[] files) =>
        string.Join(", ", files.Take(NamesShown).Select(file => $"\"{Printable.Of(file.Name, NameLengthShown)}\" ({file.Bytes} bytes)"))
        + (files.Length > NamesShown ? " and others" : "");

    [GeneratedRegex(
        @"(\.(ovf|mf|cert|nvram|vmxf?|vmsd|vbox|log|json|xml|ya?ml|txt|md|sha\d+(sum)?|md5|sig|asc)|Vagrantfile|vagrant_private_key"
            + @"|README|LICENSE|SUMS|(^|/)\._[^/]*)$",
        RegexOptions.IgnoreCase | RegexOptions.CultureInvariant | RegexOptions.ExplicitCapture,
        matchTimeoutMilliseconds: 10_000)]
    private static partial Regex Metadata();
}
