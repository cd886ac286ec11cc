using System.Text;
using Colo.Contracts;

namespace Colo.Control;

/// <summary>The content of spec.cloudInit and of its Secret, checked and with Unix line ends. No message quotes it.</summary>
public sealed record CloudInitData(byte[] UserData, string NetworkData, IReadOnlyList<string> SshKeys)
{
    private static readonly UTF8Encoding StrictUtf8 = new(encoderShouldEmitUTF8Identifier: true, throwOnInvalidBytes: true);

    /// <param name="secret">Null if the Secret does not exist, or if the spec names none.</param>
    /// <exception cref="InvalidDataException">The guest could not use the data.</exception>
    public static CloudInitData Of(CloudInitSpec spec, IReadOnlyDictionary<string, byte[]>? secret)
    {
        List<Part> parts =
        [
            .. from entry in (secret?.AsEnumerable() ?? []).OrderBy(entry => entry.Key, StringComparer.Ordinal)
               let name = FieldOf(entry.Key)
               where name is not null && entry.Value is { Length: > 0 }
               select new Part(name, $"the key {entry.Key} of the Secret {spec.SecretName}", entry.Value),
        ];
        if (spec.SecretName is not null && parts.Count == 0)
        {
            throw new InvalidDataException($"the Secret {spec.SecretName} " + (secret is null
                ? "does not exist. Create it in the VM's namespace"
                : "needs a value for one of the keys userData, networkData and sshKeys"));
        }

        AddInline("userData", spec.UserData);
        AddInline("networkData", spec.NetworkData);
        AddInline("sshKeys", string.Join('\n', spec.SshKeys));
        return new(
            Single("userData") is { } user ? UserDataOf(user) : [],
            Single("networkData") is { } network ? TextOf(network) : "",
            [.. parts.Where(part => part.Field == "sshKeys").SelectMany(KeysOf).Distinct(StringComparer.Ordinal)]);

        void AddInline(string name, string? text) =>
            parts.AddRange(string.IsNullOrWhiteSpace(text) ? [] : [new Part(name, $"spec.cloudInit.{name}", Encoding.UTF8.GetBytes(text))]);

        Part? Single(string name) => parts.FindAll(part => part.Field == name) switch
        {
            [] => null,
            [var only] => only,
            [var first, var second, ..] => throw first.Fault($"and {second.Origin} are both set. Remove one"),
        };
    }

    public override string ToString() => nameof(CloudInitData);

    /// <summary>Includes KubeVirt's spellings, and the names that `kubectl create secret --from-file` takes from the usual files.</summary>
    private static string? FieldOf(string key) => key.ToLowerInvariant() switch
    {
        "userdata" or "user-data" => "userData",
        "networkdata" or "network-config" => "networkData",
        "sshkeys" or "authorized_keys" or [.., '.', 'p', 'u', 'b'] => "sshKeys",
        _ => null,
    };

    private static byte[] UserDataOf(Part part)
    {
        // cloud-init unpacks gzip itself.
        if (part.Content is [0x1f, 0x8b, ..])
        {
            return part.Content;
        }

        string text = TextOf(part).TrimStart();
        return CloudInitRules.Header.IsMatch(text) ? Encoding.UTF8.GetBytes(text) : throw part.Fault(CloudInitRules.NeedsHeader);
    }

    private static string[] KeysOf(Part part)
    {
        string text = TextOf(part);
        string[] keys = [.. text.Split('\n').Select(line => line.Trim('\uFEFF').Trim()).Where(line => line is not ([] or ['#', ..]))];
        return CloudInitRules.PrivateKey.IsMatch(text) ? throw part.Fault(CloudInitRules.HasPrivateKey)
            : keys.All(key => CloudInitRules.PublicKey.IsMatch(key)) ? keys
            : throw part.Fault(CloudInitRules.NeedsPublicKeys);
    }

    private static string TextOf(Part part)
    {
        try
        {
            using StreamReader reader = new(new MemoryStream(part.Content), StrictUtf8);
            return reader.ReadToEnd().Replace("\r\n", "\n", StringComparison.Ordinal).Replace('\r', '\n');
        }
        catch (DecoderFallbackException)
        {
            throw part.Fault("is not UTF-8. Save it in that encoding");
        }
    }

    private sealed record Part(string Field, string Origin, byte[] Content)
    {
        public InvalidDataException Fault(string text) => new($"{Origin} {text}");
    }
}
