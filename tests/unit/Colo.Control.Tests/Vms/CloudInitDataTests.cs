using System.Security.Cryptography;
using System.Text;
using Colo.Contracts;

namespace Colo.Control.Tests.Vms;

public sealed class CloudInitDataTests
{
    private const string Script = "#!/bin/sh\necho grüß\n";
    private static readonly string Key = $"ssh-ed25519 {new string('A', 68)} ana";
    private static readonly CloudInitSpec Spec = new() { SecretName = "init" };

    [Theory]
    [InlineData("utf-8", "userData", "sshKeys")]
    [InlineData("utf-16", "userdata", "id_ed25519.pub")]
    [InlineData("utf-16BE", "user-data", "authorized_keys")]
    public void Files_from_Windows_give_the_same_data(string encodingName, string userData, string keys)
    {
        Encoding encoding = Encoding.GetEncoding(encodingName);

        CloudInitData.Of(Spec, Secret(userData, Saved("\n" + Script))).UserData.ShouldBe(Encoding.UTF8.GetBytes(Script));
        CloudInitData.Of(Spec with { SshKeys = [Key + "2"] }, Secret(keys, Saved($"# team\n\n{Key}\n"))).SshKeys.ShouldBe([Key, Key + "2"]);

        byte[] Saved(string text) => [.. encoding.Preamble, .. encoding.GetBytes(text.ReplaceLineEndings("\r\n"))];
    }

    [Theory]
    [InlineData("password", "hunter2", "one of the keys")]
    [InlineData("userData", "password: hunter2", "must start with a header")]
    [InlineData("userData", "#cloud-config\npassword: hunter2ü", "is not UTF-8")]
    [InlineData("sshKeys", "-----BEGIN OPENSSH PRIVATE KEY-----\nhunter2", "contains a private key")]
    [InlineData("sshKeys", "~/.ssh/hunter2.pub", "OpenSSH's format")]
    [InlineData("networkdata", "hunter2", "spec.cloudInit.networkData are both set")]
    public void A_mistake_is_named_without_the_content(string key, string value, string expected)
    {
        string message = Should.Throw<InvalidDataException>(
            () => CloudInitData.Of(Spec with { NetworkData = "version: 2" }, Secret(key, Encoding.Latin1.GetBytes(value)))).Message;

        message.ShouldContain("Secret init");
        message.ShouldContain(expected);
        message.ShouldNotContain("hunter2");
    }

    [Fact]
    public void Data_that_does_not_fit_into_an_order_is_rejected()
    {
        SeedImage.Build("erp", new(RandomNumberGenerator.GetBytes(45 << 10), "", [])).ShouldNotBeEmpty();
        Should.Throw<InvalidDataException>(() => SeedImage.Build("erp", new(RandomNumberGenerator.GetBytes(48 << 10), "", [])))
            .Message.ShouldContain("exceeds 48 KiB");
    }

    private static Dictionary<string, byte[]> Secret(string key, byte[] value) => new(StringComparer.Ordinal) { [key] = value };
}
