using System.Security.Cryptography;
using System.Text;
using System.Text.RegularExpressions;

namespace Colo.Contracts;

/// <summary>
/// The name of a snapshot's or a backup's export ends with a secret ticket, which its server gives only to the control plane. That
/// derives "MAC@READER" from it for each reader. A reader can derive no other name, and the server checks its certificate.
/// </summary>
public static partial class ExportTicket
{
    /// <summary>The reader that stands for colo-backup. Any other reader is a node.</summary>
    public const string BackupReader = "";

    public const int Bytes = 16;

    public static string Bind(string export, string reader)
    {
        byte[] mac = HMACSHA256.HashData(Encoding.UTF8.GetBytes(export), Encoding.UTF8.GetBytes(reader));
        return $"{export[..(export.LastIndexOf('/') + 1)]}{Convert.ToHexStringLower(mac.AsSpan(..Bytes))}@{reader}";
    }

    /// <summary>True if a client has asked for this export. The caller must then check that the client is the reader.</summary>
    public static bool Opens(string asked, string export, out string reader)
    {
        reader = asked.Split('@', 2) is [_, var named] ? named : "";
        return CryptographicOperations.FixedTimeEquals(Encoding.UTF8.GetBytes(asked), Encoding.UTF8.GetBytes(Bind(export, reader)));
    }

    /// <summary>Cleans a text of another program, which may quote the name or URI of an export.</summary>
    public static string RemoveFrom(string text) => Quoted.Replace(text, Secret.Mark);

    [GeneratedRegex(@"(?<=([0-9a-f]{16}|backup)(/|%2F))[0-9a-f]{32}\b", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Quoted { get; }
}
