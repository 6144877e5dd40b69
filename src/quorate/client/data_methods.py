"""The part of the client that adds, lists and removes data sets."""

from __future__ import annotations

from quorate.client.datasets import AddedData, DataProgress, DataSets, DataView
from quorate.client.drafting.files import Named
from quorate.client.keyring import Keyring
from quorate.model.dataset import DataSet


class DataMethods:
    _data: DataSets
    _keyring: Keyring

    async def add_data(
        self, path: Named, name: str = "", *, fresh: bool = False, progress: DataProgress | None = None
    ) -> AddedData:
        """Seals a file or a folder as a data set, and sends what the node lacks of it. It replaces an earlier set of
        this name (default: the file's name without its suffix). With `fresh`, unchanged content gets a new key too."""
        return await self._data.add(path, name, fresh, progress)

    async def data(self, name: str) -> DataSet:
        """The data set of this name, for the workspace of a job. It holds the key. Raises UnknownData."""
        return self._keyring.data(name).data

    async def take_data(self, grant: str, name: str) -> DataView:
        """Lets your jobs use a data set that you were granted, under this name."""
        return await self._data.take(grant, name)

    async def list_data(self) -> tuple[DataView, ...]:
        return await self._data.listing()

    async def remove_data(self, name: str) -> None:
        """Removes a data set from the node, and its key from this machine. Running jobs keep it until they end."""
        await self._data.remove(name)
