using System.Text.Json;
using Colo.Nbd.Client;
using Google.Protobuf;
using Google.Protobuf.Reflection;

namespace Colo.Backup.Tests;

public sealed class SecretPrintingTests
{
    private const string Ticket = "0123456789abcdef0123456789abcdef";

    [Fact]
    public void No_message_prints_a_secret_field()
    {
        IMessage[] messages =
        [
            .. typeof(Secret).Assembly.GetTypes().Where(type => type.IsClass && type.IsAssignableTo(typeof(IMessage)))
                .Select(type => (IMessage)Activator.CreateInstance(type)!),
        ];
        FieldDescriptor[] secrets =
            [.. messages.SelectMany(one => one.Descriptor.Fields.InDeclarationOrder()).Where(f => f.GetOptions()?.DebugRedact == true)];
        secrets.Select(field => field.Name).Distinct()
            .ShouldBe(["authorization", "console", "export", "former_console", "key", "seed", "url", "vm_definition"], ignoreOrder: true);
        foreach (FieldDescriptor field in secrets)
        {
            IMessage message = field.ContainingType.Parser.ParseFrom([]);
            field.Accessor.SetValue(message, field.FieldType == FieldType.Bytes ? ByteString.CopyFromUtf8(Ticket) : Ticket);
            message.ToString().ShouldBe("{ }", field.FullName);
        }

        SnapshotLocation location = new() { Node = "node-a", Export = Ticket };
        string nested =
            $"{new UploadBackupRequest { Sources = { location } }} {new FillRequest { Access = new() { Snapshot = location } }}";
        nested.ShouldContain("node-a");
        nested.ShouldNotContain(Ticket);
        location.Export.ShouldBe(Ticket);
    }

    [Fact]
    public void A_secret_and_a_secret_endpoint_print_nothing_of_it()
    {
        Secret secret = new(Ticket);
        $"{secret} {(secret, 1)} {JsonSerializer.Serialize(secret)}".ShouldBe("[secret] ([secret], 1) {}");
        (NbdEndpoint.Tcp("node-a", 1, Ticket) with { HasSecretName = true }).ToString().ShouldBe("nbd://node-a:1/[secret]");
    }

    [Theory]
    [InlineData("nbds://a:1/backup%2F")]
    [InlineData("nbd+unix:///snapshot%2Fuid%2F00000000000000ff%2F")]
    [InlineData("export 'snapshot/uid/00000000000000ff/")]
    public void A_ticket_is_removed_from_the_text_of_another_program(string before) =>
        ExportTicket.RemoveFrom($"{before}{Ticket}: refused").ShouldBe($"{before}[secret]: refused");
}
