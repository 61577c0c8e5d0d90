//! The target assignment and the current assignment of a member.

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_protocol::primitives::{Malformed, Reader, Writer as _};

use super::fields::{begin_value, read_array, read_string, write_array, write_string};
use crate::group::{
    record::fields::{RecordError, versioned},
    topology::tasks::{Role, Task, TaskEpochs, Tasks, by_subtopology},
};

const TAG_ASSIGNMENT_EPOCHS: u32 = 0;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct CurrentAssignment {
    /// The member epoch: the epoch of the target assignment that the member has reached. 0 before the first response, -2
    /// while a static member is away.
    pub epoch: i32,
    /// The epoch before, which the member still uses if the response with the new one was lost.
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: TaskEpochs,
    /// The tasks that the member must revoke.
    pub pending_revocation: TaskEpochs,
}

/// The numbers differ from those of consumer groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::group) enum MemberState {
    /// The member has its target assignment.
    #[default]
    Stable = 1,
    /// The member must revoke tasks.
    UnrevokedTasks = 2,
    /// Other members must revoke tasks for this one.
    UnreleasedTasks = 3,
}

impl CurrentAssignment {
    pub(super) fn encode(&self) -> Bytes {
        let mut buffer = begin_value();
        buffer.put_i32(self.epoch);
        buffer.put_i32(self.previous_epoch);
        buffer.put_i8(self.state as i8);
        for tasks in [&self.assigned, &self.pending_revocation] {
            // The active tasks sort first.
            write_tasks(&mut buffer, tasks.keys(), Some(&mut tasks.values()));
        }
        buffer.unsigned_varint(0);
        buffer.freeze()
    }

    pub(super) fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (_, mut reader) = versioned(value, key_type, 0)?;
        let (epoch, previous_epoch) = (reader.i32()?, reader.i32()?);
        let state = match reader.i8()? {
            1 => MemberState::Stable,
            2 => MemberState::UnrevokedTasks,
            3 => MemberState::UnreleasedTasks,
            // Without the record, the member is fenced and joins again.
            _ => return Err(Malformed::Value.into()),
        };
        let (assigned, pending_revocation) =
            (read_tasks(&mut reader, epoch)?, read_tasks(&mut reader, epoch)?);
        reader.skip_tags(true)?;
        Ok(Self { epoch, previous_epoch, state, assigned, pending_revocation })
    }
}

pub(super) fn encode_target(tasks: &Tasks) -> Bytes {
    let mut buffer = begin_value();
    write_tasks(&mut buffer, tasks.iter(), None);
    buffer.unsigned_varint(0);
    buffer.freeze()
}

pub(super) fn decode_target(value: &Bytes, key_type: i16) -> Result<Tasks, RecordError> {
    let (_, mut reader) = versioned(value, key_type, 0)?;
    let tasks = read_tasks(&mut reader, 0)?;
    reader.skip_tags(true)?;
    Ok(tasks.into_keys().collect())
}

/// Appends a list for each role. `epochs` begins with those of the active tasks.
fn write_tasks<'a>(
    buffer: &mut BytesMut,
    tasks: impl Iterator<Item = &'a Task> + Clone,
    mut epochs: Option<&mut dyn Iterator<Item = &'a i32>>,
) {
    let write_numbers =
        |buffer: &mut BytesMut, numbers: Vec<i32>| write_array(buffer, numbers, BytesMut::put_i32);
    for role in Role::ALL {
        write_array(buffer, by_subtopology(tasks.clone(), role), |buffer, (subtopology, partitions)| {
            let epochs = epochs.as_mut().filter(|_| role == Role::Active);
            let epochs: Option<Vec<i32>> =
                epochs.map(|epochs| epochs.take(partitions.len()).copied().collect());
            write_string(buffer, subtopology);
            write_numbers(buffer, partitions);
            buffer.unsigned_varint(u32::from(epochs.is_some()));
            if let Some(epochs) = epochs {
                let mut field = BytesMut::new();
                write_numbers(&mut field, epochs);
                buffer.tag(TAG_ASSIGNMENT_EPOCHS, &field);
            }
        });
    }
}

/// Reads a list for each role. Active tasks without an epoch get `member_epoch`.
fn read_tasks(reader: &mut Reader<'_>, member_epoch: i32) -> Result<TaskEpochs, Malformed> {
    let mut tasks = TaskEpochs::new();
    for role in Role::ALL {
        read_array(reader, |reader| {
            let (subtopology, partitions) = (read_string(reader)?, read_array(reader, Reader::i32)?);
            let mut epochs = Vec::new();
            reader.tags(true, |tag, mut field| {
                if tag == TAG_ASSIGNMENT_EPOCHS {
                    epochs = read_array(&mut field, Reader::i32)?;
                }
                Ok(())
            })?;
            let epochs = epochs.into_iter().chain(std::iter::repeat(member_epoch));
            tasks.extend(partitions.into_iter().zip(epochs).map(|(partition, epoch)| {
                let task = Task { role, subtopology: subtopology.clone(), partition };
                (task, if role == Role::Active { epoch } else { 0 })
            }));
            Ok(())
        })?;
    }
    Ok(tasks)
}
