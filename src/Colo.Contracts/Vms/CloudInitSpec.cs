using System.Text.RegularExpressions;

namespace Colo.Contracts;

public sealed record CloudInitSpec
{
    /// <summary>User data, such as a text that starts with #cloud-config. Most of it takes effect only at the first boot.</summary>
    [Text(16384)]
    public string? UserData { get; init; }

    /// <summary>A network configuration of cloud-init, version 1 or 2. Without it, the guest uses DHCP on its first interface.</summary>
    [Text(4096)]
    public string? NetworkData { get; init; }

    /// <summary>Public SSH keys for the image's default user, each as a line of authorized_keys.</summary>
    [Items(Max = 16)]
    [Text(2048)]
    public IReadOnlyList<string> SshKeys { get; init; } = [];

    /// <summary>A Secret of this namespace with the keys userData, networkData or sshKeys. The operator reads it at each boot.</summary>
    [Text(253, Pattern = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$", Allowed = "the name of a Secret")]
    public string? SecretName { get; init; }

    /// <summary>User data often contains passwords.</summary>
    public override string ToString() => nameof(CloudInitSpec);
}

/// <summary>cloud-init skips data that it does not understand, and the user then cannot log in to read its log.</summary>
public static partial class CloudInitRules
{
    public const string NeedsHeader = "must start with a header that cloud-init knows, such as #cloud-config or #!/bin/sh";
    public const string HasPrivateKey = "contains a private key. Use the public key, whose file name ends with .pub";
    public const string NeedsPublicKeys = "must have public keys in OpenSSH's format, such as ssh-ed25519 AAAA... on one line";

    // .NET and the API server both use these patterns. \p{Cf} includes the byte order mark. #ps1 and rem cmd belong to Cloudbase-Init.
    private const string HeaderPattern = @"(?i)^[\s\p{Cf}]*($|#!|#cloud-config|#cloud-boothook|#include|#part-handler|## template: jinja"
        + "|#ps1|rem cmd|content-type:|mime-version:|from nobody )";
    private const string PrivateKeyPattern = "PRIVATE KEY--|PuTTY-User-Key-File";
    private const string PublicKeyPattern = @"(ssh|ecdsa)-\S{1,40}[ \t]+AAAA[A-Za-z0-9+/]{60}";

    internal static IReadOnlyList<VmRule> All { get; } =
    [
        new("cloudInit.userData",
            $"!has(self.cloudInit) || !has(self.cloudInit.userData) || self.cloudInit.userData.matches(r'{HeaderPattern}')",
            NeedsHeader,
            s => Header.IsMatch(s.CloudInit?.UserData ?? "")),
        ForEachKey($"!k.matches(r'{PrivateKeyPattern}')", HasPrivateKey, key => !PrivateKey.IsMatch(key)),
        ForEachKey($"k.matches(r'{PublicKeyPattern}')", NeedsPublicKeys, key => PublicKey.IsMatch(key)),
    ];

    [GeneratedRegex(HeaderPattern, RegexOptions.ExplicitCapture | RegexOptions.CultureInvariant)]
    public static partial Regex Header { get; }

    [GeneratedRegex(PrivateKeyPattern)]
    public static partial Regex PrivateKey { get; }

    [GeneratedRegex(PublicKeyPattern, RegexOptions.ExplicitCapture)]
    public static partial Regex PublicKey { get; }

    private static VmRule ForEachKey(string cel, string message, Func<string, bool> holds) => new(
        "cloudInit.sshKeys",
        $"!has(self.cloudInit) || self.cloudInit.sshKeys.all(k, {cel})",
        message,
        s => s.CloudInit?.SshKeys.All(holds) ?? true);
}
