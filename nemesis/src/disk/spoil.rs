//! Deliberate damage to an image of a disk.

use super::Image;
use super::pages::PAGE;

/// Deliberate damage, to test whether a check notices it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spoil {
    /// The file loses its contents.
    Empty,
    /// The file loses its second half.
    Halve,
    /// The file loses its last byte.
    Clip,
    /// Every byte changes, and differently in different files.
    Garble,
    /// The file or directory loses its names.
    Remove,
}

/// `image` with this damage to each of the sorted `inodes`. `None` if it applies to none of them.
pub fn spoiled(image: &Image, inodes: &[u64], how: Spoil) -> Option<Image> {
    let mut spoiled = image.clone();
    for (path, inode, _) in image.walk() {
        match (how, image.file(inode)) {
            _ if inodes.binary_search(&inode).is_err() => {}
            (Spoil::Remove, _) => spoiled.set_entry(&image.entry_of(&path)?, None),
            (Spoil::Empty, _) => spoiled.change_file(inode, |file| file.resize(0)),
            (Spoil::Halve, _) => spoiled.change_file(inode, |file| file.resize(file.length() / 2)),
            (Spoil::Clip, _) => {
                spoiled.change_file(inode, |file| file.resize(file.length().saturating_sub(1)));
            }
            (Spoil::Garble, Ok(intact)) => {
                for offset in intact.page_numbers().map(|number| number * PAGE as u64) {
                    let mut bytes = intact.read(offset, PAGE);
                    bytes.iter_mut().for_each(|byte| *byte ^= 0x80 | inode as u8);
                    spoiled.change_file(inode, |file| file.write(offset, &bytes));
                }
            }
            (Spoil::Garble, Err(_)) => {}
        }
    }
    (spoiled.digest() != image.digest()).then_some(spoiled)
}
