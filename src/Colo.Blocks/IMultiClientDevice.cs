namespace Colo.Blocks;

public interface IMultiClientDevice : IBlockDevice
{
    /// <summary>Call <see cref="IClientDevice.End"/> when the client disconnects. Disposing the view does nothing.</summary>
    IClientDevice OpenClient();
}

public interface IClientDevice : IBlockDevice
{
    /// <summary>Cancels the requests that no disk is executing yet. The client must make no further call.</summary>
    void End();
}
