// SPDX-License-Identifier: Apache-2.0
pragma solidity ^0.8.20;

/// Checks what the signers of one Quorate ledger say about its public jobs: `quorate receipt JOB --evm`.
/// It believes signers with more than two thirds of the power, and checks nothing else. It is not post-quantum.
/// The signers never change. When the validators of the network do, deploy a new contract.
contract QuorateReceipts {
    /// A public key on secp256k1, and the power of its seat.
    struct Signer {
        uint256 x;
        uint256 y;
        uint64 power;
    }

    struct Receipt {
        bytes32 job;
        bytes32 program; // all Python jobs have the same few: compare `task`
        bytes32 task; // the digest of program, arguments and input
        bytes32 result; // BLAKE3 of the whole result, with its files
        bytes32 output; // SHA-256 of the standard output
        uint64 agreed; // so many providers gave this result
        uint64 height; // of the block that paid them
        uint64 disputableUntil; // in Unix seconds; 0 if no jury can judge such a job
    }

    struct Seat {
        uint64 power;
        uint64 bit;
    }

    uint256 private constant HALF_ORDER = 0x7FFFFFFFFFFFFFFFFFFFFFFFFFFFFFFF5D576E7357A4501DDFE92F46681B20A0;

    bytes32 public immutable network;
    uint256 public immutable totalPower;
    mapping(address signer => Seat) public seats;
    mapping(bytes32 job => bool) public refuted;

    event Refuted(bytes32 indexed job);

    constructor(bytes32 network_, Signer[] memory signers) {
        require(signers.length > 0 && signers.length <= 64, "1 to 64 signers");
        uint256 total;
        for (uint256 i = 0; i < signers.length; i++) {
            address signer = address(uint160(uint256(keccak256(abi.encode(signers[i].x, signers[i].y)))));
            require(signers[i].power > 0 && seats[signer].power == 0, "each signer once, with power");
            seats[signer] = Seat(signers[i].power, uint64(1 << i));
            total += signers[i].power;
        }
        network = network_;
        totalPower = total;
    }

    /// Whether the ledger has paid for this result, and nobody has brought a refutation here.
    /// A receipt can be shown any number of times. The caller must remember the jobs that it has acted on.
    function check(Receipt calldata receipt, bytes calldata signatures) external view returns (bool) {
        bytes32 digest = sha256(abi.encode(bytes32("quorate evm receipt 1"), network, receipt));
        return !refuted[receipt.job] && isSigned(digest, signatures);
    }

    /// Takes the signers' word that a jury has refuted a job. Anybody may bring it. The job's receipt never passes again.
    function refute(bytes32 job, bytes calldata signatures) external {
        bytes32 digest = sha256(abi.encode(bytes32("quorate evm refutation 1"), network, job));
        require(isSigned(digest, signatures), "too few signers");
        refuted[job] = true;
        emit Refuted(job);
    }

    /// Each signature has r, s and v. Those of strangers count for nothing, so later validators may sign too.
    function isSigned(bytes32 digest, bytes calldata signatures) private view returns (bool) {
        if (signatures.length % 65 != 0) return false;
        uint256 power;
        uint256 seen;
        for (uint256 i = 0; i < signatures.length && 3 * power <= 2 * totalPower; i += 65) {
            bytes32 s = bytes32(signatures[i + 32:i + 64]);
            if (uint256(s) > HALF_ORDER) continue;
            Seat memory seat = seats[ecrecover(digest, uint8(signatures[i + 64]), bytes32(signatures[i:i + 32]), s)];
            if (seen & seat.bit == 0) power += seat.power;
            seen |= seat.bit;
        }
        return 3 * power > 2 * totalPower;
    }
}
