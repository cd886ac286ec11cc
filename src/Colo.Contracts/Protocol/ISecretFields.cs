using System.Collections;
using Google.Protobuf;
using Google.Protobuf.Reflection;

namespace Colo.Contracts;

/// <summary>
/// Prints a message without the fields that have the option debug_redact. The generated ToString ignores that option, but it calls
/// <see cref="ICustomDiagnosticMessage"/>, also for nested messages. So each message with such a field is listed below.
/// </summary>
internal interface ISecretFields : ICustomDiagnosticMessage
{
    string ICustomDiagnosticMessage.ToDiagnosticString()
    {
        IMessage copy = Descriptor.Parser.ParseFrom(this.ToByteString());
        Clear(copy);
        return JsonFormatter.Default.Format(copy);
    }

    private static void Clear(IMessage message)
    {
        foreach (FieldDescriptor field in message.Descriptor.Fields.InDeclarationOrder())
        {
            if (field.GetOptions() is { DebugRedact: true })
            {
                field.Accessor.Clear(message);
            }

            object? value = field.Accessor.GetValue(message);
            foreach (IMessage nested in ((value as IDictionary)?.Values ?? value as IList ?? new[] { value }).OfType<IMessage>())
            {
                Clear(nested);
            }
        }
    }
}

public sealed partial class BootReport : ISecretFields;

public sealed partial class FillAccess : ISecretFields;

public sealed partial class FillRequest : ISecretFields;

public sealed partial class ReadVmDefinitionReply : ISecretFields;

public sealed partial class SnapshotLocation : ISecretFields;

public sealed partial class SnapshotReport : ISecretFields;

public sealed partial class StoredBackup : ISecretFields;

public sealed partial class StoreVmDefinitionRequest : ISecretFields;

public sealed partial class UploadBackupRequest : ISecretFields;

public sealed partial class VmEndpoint : ISecretFields;

public sealed partial class VmOrder : ISecretFields;

public sealed partial class VmReport : ISecretFields;
