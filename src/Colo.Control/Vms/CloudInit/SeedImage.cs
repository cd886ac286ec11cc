using System.IO.Compression;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json.Nodes;
using Colo.Contracts;
using DiscUtils.Iso9660;

namespace Colo.Control;

/// <summary>Builds the disk of cloud-init's data source NoCloud.</summary>
public static class SeedImage
{
    /// <summary>Ends the comment of each key in sshKeys, so that a later boot removes these keys and no others.</summary>
    private const string KeyMark = "colo-ssh-key";

    private const int JolietLabelLength = 16;

    /// <summary>Returns an ISO 9660 image, compressed with gzip. It contains the time, so two calls give different bytes.</summary>
    /// <param name="isRestored">The VM continues an earlier one, perhaps under another name.</param>
    /// <exception cref="InvalidDataException">The data is too large.</exception>
    public static byte[] Build(string vmName, CloudInitData data, bool isRestored = false)
    {
        // The library would pad the label with U+2020 instead of spaces, and cloud-init would not find the disk.
        CDBuilder disk = new() { UseJoliet = true, VolumeIdentifier = "CIDATA".PadRight(JolietLabelLength) };
        byte[] metaData = MetaData(vmName, data.SshKeys);
        disk.AddFile("meta-data", isRestored ? MarkedAsRestored(metaData) : metaData);
        disk.AddFile("user-data", data.UserData.Length > 0 ? data.UserData : "#cloud-config\n{}\n"u8.ToArray());
        disk.AddFile("vendor-data", VendorData(Convert.ToHexString(SHA256.HashData([.. metaData, .. data.UserData]))));
        if (data.NetworkData.Length > 0)
        {
            disk.AddFile("network-config", Encoding.UTF8.GetBytes(data.NetworkData));
        }

        using MemoryStream packed = new();
        using (GZipStream gzip = new(packed, CompressionLevel.Optimal, leaveOpen: true))
        using (Stream image = disk.Build())
        {
            image.CopyTo(gzip);
        }

        return packed.Length <= KeeperMessage.MaxSeedBytes ? packed.ToArray() : throw new InvalidDataException(
            $"the data for cloud-init exceeds {KeeperMessage.MaxSeedBytes >> 10} KiB after compression. Download large files instead");
    }

    /// <summary>A new ID would replace the host keys and repeat the user data. A restore may change UID and namespace.</summary>
    private static byte[] MetaData(string vmName, IEnumerable<string> keys) => Encoding.UTF8.GetBytes(new JsonObject
    {
        ["instance-id"] = $"colo-{vmName}",
        ["local-hostname"] = vmName,

        // cloud-init reads this as YAML, which does not join the surrogate pairs of JSON.
        ["public-keys"] = new JsonArray([.. keys.Select(key => $"{string.Concat(key.Where(c => !char.IsSurrogate(c)))} {KeyMark}")]),
    }.ToJsonString());

    private static byte[] MarkedAsRestored(byte[] metaData)
    {
        JsonNode marked = JsonNode.Parse(metaData)!;
        marked[MachineIdHook.RestoredKey] = true;
        return Encoding.UTF8.GetBytes(marked.ToJsonString());
    }

    /// <summary>By default, cloud-init sets up the network and the keys only once for each instance ID.</summary>
    private static byte[] VendorData(string digest)
    {
        string updateKeys =
            $"""
            #!/bin/sh
            set -e
            cd /var/lib/cloud/instance
            if grep -qsx {digest} colo-keys; then exit; fi
            if [ -e sem/config_ssh ]; then
              cut -d: -f6 /etc/passwd | while read -r home; do
                keys="$home/.ssh/authorized_keys"
                if [ -f "$keys" ] && grep -q ' {KeyMark}$' "$keys"; then sed -i '/ {KeyMark}$/d' "$keys" || true; fi
              done
              echo 'ssh_deletekeys: false' >colo-keys.cfg
              CLOUD_CFG="$PWD/colo-keys.cfg" cloud-init single --name ssh --frequency always
              sync
            fi
            umask 077
            echo {digest} >colo-keys

            """;
        JsonArray parts = new(
            new JsonObject { ["type"] = "text/cloud-config", ["content"] = "updates: {network: {when: [boot-new-instance, boot]}}" },
            new JsonObject { ["type"] = "text/cloud-boothook", ["filename"] = "colo-machine-id", ["content"] = MachineIdHook.Script },
            new JsonObject { ["type"] = "text/cloud-boothook", ["filename"] = "colo-keys", ["content"] = updateKeys });
        return Encoding.UTF8.GetBytes($"#cloud-config-archive\n{parts.ToJsonString()}\n");
    }
}
